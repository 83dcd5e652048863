// Produces and consumes with franz-go over SASL/OAUTHBEARER until it is killed. Prints each value that it consumes.
// Arguments: the broker, the token endpoint, and the name of the OAuth client, topic and group.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
)

func main() {
	address, endpoint, name := os.Args[1], os.Args[2], os.Args[3]
	mechanism := oauth.Oauth(func(context.Context) (oauth.Auth, error) {
		response, err := http.PostForm(endpoint, url.Values{"grant_type": {"client_credentials"}, "scope": {name}})
		if err != nil {
			return oauth.Auth{}, err
		}
		defer response.Body.Close()
		var body struct {
			AccessToken string `json:"access_token"`
		}
		err = json.NewDecoder(response.Body).Decode(&body)
		return oauth.Auth{Token: body.AccessToken}, err
	})
	client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ClientID(name), kgo.SASL(mechanism),
		kgo.ConsumerGroup(name), kgo.ConsumeTopics(name), kgo.DefaultProduceTopic(name))
	must(err)
	for number := 0; ; number++ {
		must(client.ProduceSync(context.Background(), kgo.StringRecord(strconv.Itoa(number))).FirstErr())
		fetches := client.PollFetches(context.Background())
		must(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println(string(record.Value)) })
		time.Sleep(100 * time.Millisecond)
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
