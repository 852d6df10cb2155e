// Package httpapi serves publishes, requests, buckets and server-sent events over HTTP. docs/http.md describes the paths.
//
// # Words
//
// The package has no permissions of its own. For each login it opens a Session: an ordinary client of the server, connected by a pipe that
// carries the client protocol. So accounts, permissions, limits, revocations and reloads apply without any code here.
//
// An exchange is one HTTP request with its response. A caller is a session for short exchanges; those with the same credentials
// and address share it. An exchange that streams has a session of its own. A feed follows a stream with one consumer after the
// other, and its position is the last sequence that the reader has got.
//
//	request ─▶ routes.go ─▶ subjects.go, buckets.go ─▶ caller.go ─▶ pipe.go ─▶ Session
//	                    └─▶ subjects.go, streams.go, keys.go ─▶ feed.go ─▶ pipe.go ─▶ Session
//	                                 └─▶ events.go ─▶ response
//
// # Ownership
//
// An exchange, its feed and its events belong to the goroutine of net/http's handler. A caller has one goroutine that reads and one
// that writes.
//
// # Invariants
//
//	I1  No body is read before authentication has succeeded.
//	I2  Text of a request reaches the pipe only after names.go has checked it.
//	I3  Text of a message cannot end an event or a header early.
//	I4  A publish is sent again only if it has certainly not reached the server.
//	I5  A feed gives each sequence at most once and in order, or reports a gap.
//	I6  Each exchange writes a status or breaks its connection, because net/http answers 200 for a handler that writes nothing.
//	I7  No form in which NATS reports an error becomes a status below 400. answers.go and errors.go have the forms.
//
// # Limits
//
//   - The headers of a request may take 10 s. At most 1,024 connections may be unauthenticated; further ones wait, and
//     replace those that are more than 2 s old.
//   - A client that closes its sending side after the request gets its response if that takes at most 10 s, and 503 otherwise. Events
//     end at such a close.
//   - HEAD joins no queue group and makes no consumer, and so does not check the permissions for these. A read of a key
//     takes lists in If-Match and If-None-Match.
//   - A watch that returns may also get a gap if the bucket lacks more than 20,000 revisions after its oldest one.
//
// # Sources
//
// RFC 9110 (status codes, conditional requests), the HTML standard section 9.2 (server-sent events), the Fetch standard (CORS),
// ADR-8 (buckets), ADR-9 (heartbeats), ADR-31 (direct gets), ADR-32 (errors of services).
package httpapi
