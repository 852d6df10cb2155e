// Package storedir finds Peregrine's data in a store_dir that nats-server may have used too.
//
// # Layout
//
//	jetstream/              the data of nats-server, or of a Peregrine that began with an empty store_dir
//	jetstream.importing/    an import that is not complete; nothing reads it
//	jetstream.peregrine/    the data of Peregrine after an import, with the Record and, in a cluster, the Member
//
// The imported data lie beside the folder of nats-server, because nats-server takes every entry in its
// folder for an account and then fails its health check. If jetstream/ is a disk of its own, they lie
// in it nevertheless: the place beside it may be small, or vanish with a container.
//
// # Invariants
//
//	I1 jetstream.peregrine is complete and verified. It gets its name by one rename.
//	I2 This package changes nothing.
package storedir
