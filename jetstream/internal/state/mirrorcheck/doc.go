// Package mirrorcheck decides whether a mirror may answer the direct gets of its origin.
//
// A mirror that lacks messages would answer "not found" for keys that exist. So it answers only while it is a complete copy: it
// selects all messages, its limits are not lower than the origin's, and nobody has removed messages from it. No mirror answers
// for an origin with strong reads. Nor does a mirror answer in the cluster of its origin, where clients expect to read their own writes.
//
// An origin in another domain or account describes itself in a header, see Origin. The header is part of the answer to the request
// for a consumer and of each heartbeat, and the origin also sends it after an update. nats-server and earlier releases send none;
// then only the mirror's own configuration counts.
package mirrorcheck
