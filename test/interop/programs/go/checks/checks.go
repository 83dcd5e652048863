// Package checks runs checks and prints their results in the format described in test/clients/checks.mjs.
package checks

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"time"
)

// WaitMax is the time after which a wait is considered hung.
const WaitMax = 40 * time.Second

// Codecs lists Kafka's codecs by their compression.type names.
var Codecs = []string{"none", "gzip", "snappy", "lz4", "zstd"}

// Broker returns the broker address from the command line.
func Broker() string {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "Usage: program HOST:PORT")
		os.Exit(2)
	}
	return os.Args[1]
}

// Nodes returns the number of brokers.
func Nodes() int {
	if os.Getenv("SENTINEL_TEST_NODES") == "3" {
		return 3
	}
	return 1
}

// Check runs one check and prints the result. A panic fails the check.
func Check(capability, what string, run func() error) {
	err := func() (err error) {
		defer func() {
			if caught := recover(); caught != nil {
				err = fmt.Errorf("panic: %v", caught)
			}
		}()
		return run()
	}()
	if err == nil {
		fmt.Printf("ok %s: %s\n", capability, what)
		return
	}
	reason := strings.Join(strings.Fields(err.Error()), " ")
	fmt.Printf("failed %s: %s: %s\n", capability, what, reason[:min(len(reason), 500)])
}

// NoError fails the current check if err is not nil.
func NoError(err error) {
	if err != nil {
		panic(err)
	}
}

// Must returns value, or fails the current check if err is not nil.
func Must[T any](value T, err error) T {
	NoError(err)
	return value
}

// Skip reports a check that the client does not support.
func Skip(capability, what, reason string) {
	fmt.Printf("none %s: %s: %s\n", capability, what, reason)
}

// Equal compares two values by their default formatting.
func Equal(found, expected any, what string) error {
	left, right := fmt.Sprintf("%v", found), fmt.Sprintf("%v", expected)
	if left == right {
		return nil
	}
	return fmt.Errorf("%s: expected %s, got %s", what, right[:min(len(right), 200)], left[:min(len(left), 200)])
}

// Until polls until done returns true.
func Until(done func() bool, what func() string) error {
	for end := time.Now().Add(WaitMax); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			return fmt.Errorf("timed out after %v waiting for: %s", WaitMax, what())
		}
	}
	return nil
}

// Fresh returns a name that is unique across runs.
func Fresh(name string) string {
	random := make([]byte, 4)
	_, _ = rand.Read(random)
	return name + "-" + hex.EncodeToString(random)
}

// Numbered returns sequentially numbered record values.
func Numbered(count, from int) []string {
	values := make([]string, count)
	for index := range values {
		values[index] = fmt.Sprintf("record %d", from+index)
	}
	return values
}
