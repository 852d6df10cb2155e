// Package api describes the JetStream API: types of requests and answers, errors, the rules
// for configurations, the headers of published messages, and the small messages around them. It
// does no I/O, reads no clock and starts no goroutine.
//
// # Words
//
// A request is a message on a subject below $JS.API. An answer is JSON that begins with a
// Response. A Header is one of the header lines that JetStream reads in a published message. An
// ack subject is the reply subject of a delivered message. An asset is a stream or a consumer.
//
//	request ─ Decode ─▶ Rules.CreateStream, UpdateStream, CreateConsumer ─▶ configuration, or *Error
//	message ─ Headers.Parse ─▶ its flags and values … PubAck ─ AppendPubAck ─▶ answer
//	configuration ─ AppendAsset ─▶ catalog ─ ReadAsset ─▶ configuration, or the reason why offline
//
// # Ownership
//
// Functions borrow the byte slices that they take. A result that aliases them says so in its
// comment. Errors of Code.Err are shared: nobody may change them. A StreamSet, a ConsumerSet and
// a Subjects belong to one goroutine.
//
// # Failure
//
// A refusal is an *Error with the code, the status and the text of nats-server. If a request
// has several faults, the first one in the order of nats-server decides. Every list in a request
// may be as long as the request lets it be: no check takes quadratic time.
//
// # Adding a field to StreamConfig
//
// Give it omitempty and a feature level, because an earlier release takes a stream with an unknown field offline. It needs its checks
// (stream_check.go, stream_rules.go), an API level (levels.go), a place in Clone if it holds a reference, and recorded requests.
// Tests demand its rows in package fastpath and in the simulation's update_test.go. Package stream implements it. A limit that the
// store enforces also goes into the encodings of store.Limits, in packages store and engine, and so changes the format on disk.
//
// # Sources
//
// nats-server 2.15.4: JSON members, error codes and texts. Its recorded answers to 670 requests
// are in conformance/jetstream/testdata/requests; TestRequests plays them. Some answers
// differ on purpose: see Equal, checkEndless, UpdateStream and Window.
package api
