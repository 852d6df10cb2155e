// Package storedir finds Peregrine's data in a store_dir that nats-server may have used too.
//
// # Layout
//
//	jetstream/              the data of nats-server, or of a Peregrine that began with an empty store_dir
//	jetstream.importing/    an import that is not complete; nothing reads it
//	jetstream.peregrine/    the data of Peregrine after an import, with the Record and, in a cluster, the Member
//
// The imported data is stored next to nats-server's folder, because nats-server treats every entry in its folder as an
// account and would fail its health check. If jetstream/ is a separate disk, the data is stored inside it anyway: the
// parent folder may be small, or vanish with a container.
//
// Without a store_dir, nats-server and versions before 0.4 use the temporary directory. Find looks there too.
//
// # Invariants
//
//	I1 jetstream.peregrine is complete and verified. It gets its name by one rename.
//	I2 This package changes nothing.
package storedir
