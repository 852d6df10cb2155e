package jetstream

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

func TestMoreStreamsThanDescriptors(t *testing.T) {
	t.Parallel()
	const streams, limit = 150, 128
	dir, program := t.TempDir(), filepath.Join(t.TempDir(), "limited")
	script := fmt.Sprintf("#!/bin/sh\nulimit -n %d\nexec %q \"$@\"\n", limit, harness.Binary(t, harness.Peregrine))
	harness.Value(0, os.WriteFile(program, []byte(script), 0o700))
	config := harness.File(t, "s", fmt.Sprintf("jetstream { store_dir: %q }\nperegrine { loops: 1, shards: 1 }", dir))
	var s *harness.Server
	var js jetstream.JetStream
	start := func() {
		s = harness.StartProgram(t, program, "-c", config)
		js = harness.Value(jetstream.New(harness.Connect(t, s), jetstream.WithDefaultTimeout(harness.Patience)))
	}
	each := func(what string, f func(name string) error) {
		t.Helper()
		errs := make([]error, streams)
		var all sync.WaitGroup
		for i := range errs {
			all.Go(func() { errs[i] = f(fmt.Sprint("S", i)) })
		}
		all.Wait()
		for _, err := range errs {
			if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
		}
		harness.Connect(t, s).Close()
	}
	publish := func(size int) func(string) error {
		return func(name string) error {
			_, err := js.Publish(t.Context(), name, make([]byte, size))
			return err
		}
	}
	start()
	each("create", func(name string) error {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, AllowDirect: true, MaxMsgs: 2})
		return err
	})
	each("publish", publish(10))
	each("large publish", publish(256<<10))
	s.Stop()

	start()
	each("get", func(name string) error {
		stream, err := js.Stream(t.Context(), name)
		if err == nil {
			_, err = stream.GetMsg(t.Context(), 1)
		}
		return err
	})
	each("consume", func(name string) error {
		consumer, err := js.CreateConsumer(t.Context(), name, jetstream.ConsumerConfig{Durable: "C"})
		if err == nil {
			_, err = consumer.Next()
		}
		return err
	})
	each("publish at the limit", publish(10)) // the stream reads the message that it removes
}
