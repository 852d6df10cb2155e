// Command embedded runs nats-server as a library, and joins each connection to an address with an in-process connection.
//
//	embedded CONFIGURATION ADDRESS
package main

import (
	"io"
	"log"
	"net"
	"os"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

func main() {
	options := must(server.ProcessConfigFile(os.Args[1]))
	options.NoLog = true
	s := must(server.NewServer(options))
	s.Start()
	if !s.ReadyForConnections(time.Minute) {
		log.Fatal("nats-server does not start")
	}
	listener := must(net.Listen("tcp", os.Args[2]))
	log.Print("Relaying connections")
	for {
		go relay(must(listener.Accept()), must(s.InProcessConn()))
	}
}

func relay(outer, inner net.Conn) {
	defer outer.Close()
	go func() {
		defer inner.Close()
		_, _ = io.Copy(inner, outer)
		_, _ = io.Copy(io.Discard, outer) // unread bytes would reset the connection, and the client could miss a refusal
	}()
	_, _ = io.Copy(outer, inner)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
