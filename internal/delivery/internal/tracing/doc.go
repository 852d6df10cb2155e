// Package tracing records the path of a message whose headers request a trace, and builds the report. It knows nothing
// about subscriptions or connections: package delivery passes it each event.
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
