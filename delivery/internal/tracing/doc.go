// Package tracing records what happens to a message whose headers ask for that, and makes the
// report. It knows no subscription and no connection: package delivery tells it each event.
//
// # Words
//
// A Request is what the headers ask for. A Record collects the events of one message on one server.
// A report is the published JSON of a Record. A request is external if a traceparent header has caused it.
//
// # Ownership
//
// A Record belongs to the publisher's loop until Close, and to the Queue after Send.
//
// # Sources
//
// nats-server 2.15 for the headers and the JSON.
package tracing
