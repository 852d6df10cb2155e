package main

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"

	"github.com/nats-io/nats.go/jetstream"
)

var httpWorkloads = []workload{
	{"http", 1000, httpAPI, "the HTTP API on 16 connections: publishes, requests, stored publishes, puts and gets among n keys"},
}

// bareCommand is the argument with which this program starts itself as the bare handler.
const bareCommand = "serve-bare"

const httpPayload = 128

// serveBare reads each request and answers as the API would, without any other work. It does not return.
func serveBare(address string) {
	answer := make([]byte, httpPayload)
	log.Fatal(http.ListenAndServe(address, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if r.Method == http.MethodPut {
			w.WriteHeader(http.StatusNoContent)
			return
		}
		_, _ = w.Write(answer)
	})))
}

func httpAPI(r *run) {
	port := freePort()
	address := nth("127.0.0.1:", port)
	if isReference(r.variant) {
		s := r.newServer("")
		s.command, s.port = []string{must(os.Executable()), bareCommand, address}, port
		s.start()
	} else {
		r.conf = fmt.Sprintf("peregrine { http_api { listen: %q, no_tls: true } }", address)
		r.jet("")
		r.stream(streamConfig{Name: "S"})
		r.bucket(jetstream.KeyValueConfig{Bucket: "K"})
		r.listener(r.servers[0], r.sink(), "event.*")
		echo(r.nc, "service.*")
	}
	const connections = 16
	client := &http.Client{Timeout: patience, Transport: &http.Transport{MaxIdleConnsPerHost: connections}}
	defer client.CloseIdleConnections()
	calls := func(n int, method, path string, size int) func() int {
		return func() int {
			return r.parallel(n, connections, func(i int) {
				url := nth("http://"+address+path, scatter(i, r.n))
				response := must(client.Do(must(http.NewRequestWithContext(r.ctx, method, url, bytes.NewReader(body(i, size))))))
				defer response.Body.Close()
				text := must(io.ReadAll(response.Body))
				if response.StatusCode/100 != 2 {
					check(fmt.Errorf("%s %s: %s %s", method, url, response.Status, text))
				}
			})
		}
	}
	r.build("kv-put", calls(r.n, http.MethodPut, "/v1/kv/K/", httpPayload))
	r.measure("kv-get", calls(3000, http.MethodGet, "/v1/kv/K/", 0))
	r.measure("publish", calls(3000, http.MethodPut, "/v1/nats/subjects/event.", httpPayload))
	r.measure("request", calls(3000, http.MethodPost, "/v1/nats/subjects/service.", httpPayload))
	r.measure("store", calls(3000, http.MethodPost, "/v1/nats/subjects/S.", httpPayload))
}
