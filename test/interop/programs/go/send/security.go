// SASL and TLS options for each client, configured through environment variables.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"

	"github.com/segmentio/kafka-go/sasl"
	kafkaplain "github.com/segmentio/kafka-go/sasl/plain"
	kafkascram "github.com/segmentio/kafka-go/sasl/scram"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	franzscram "github.com/twmb/franz-go/pkg/sasl/scram"
	"github.com/xdg-go/scram"
)

func must[Value any](value Value, err error) Value {
	if err != nil {
		panic(err)
	}
	return value
}

func mechanism() string {
	if name, isSet := os.LookupEnv("SEND_MECHANISM"); isSet {
		return name
	}
	return "PLAIN"
}

// tlsConfig returns nil if TLS is disabled.
func tlsConfig() *tls.Config {
	ca, identity := os.Getenv("SEND_CA"), os.Getenv("SEND_IDENTITY")
	if ca == "" {
		return nil
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(ca)))
	if identity != "" {
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(identity, identity))}
	}
	return config
}

// saramaScram implements SCRAM, which sarama leaves to the application.
type saramaScram struct{ *scram.ClientConversation }

func (client *saramaScram) Begin(user, password, authzID string) error {
	hash := scram.SHA256
	if mechanism() == "SCRAM-SHA-512" {
		hash = scram.SHA512
	}
	client.ClientConversation = must(hash.NewClient(user, password, authzID)).NewConversation()
	return nil
}

func franzSecurity(user, password string) (options []kgo.Opt) {
	if config := tlsConfig(); config != nil {
		options = append(options, kgo.DialTLSConfig(config))
	}
	switch auth := (franzscram.Auth{User: user, Pass: password}); mechanism() {
	case "PLAIN":
		return append(options, kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism()))
	case "SCRAM-SHA-256":
		return append(options, kgo.SASL(auth.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		return append(options, kgo.SASL(auth.AsSha512Mechanism()))
	}
	return options
}

func kafkaGoMechanism(user, password string) sasl.Mechanism {
	switch mechanism() {
	case "PLAIN":
		return kafkaplain.Mechanism{Username: user, Password: password}
	case "SCRAM-SHA-256":
		return must(kafkascram.Mechanism(kafkascram.SHA256, user, password))
	case "SCRAM-SHA-512":
		return must(kafkascram.Mechanism(kafkascram.SHA512, user, password))
	}
	return nil
}
