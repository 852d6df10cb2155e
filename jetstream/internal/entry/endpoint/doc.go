// Package endpoint is the table of the JetStream API. One declaration says all about an endpoint: its
// subject, its request and response, who answers, and whether it changes data.
//
// The table is immutable, so any goroutine may read it. A handler lies in the package of the
// goroutine that runs it: meta for the controller, leader for the shard of a stream.
//
// Pull requests and direct gets are messages of the data path, not calls. They have no row, and
// package front passes them straight to a shard.
package endpoint
