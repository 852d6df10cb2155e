// Package backuprepo is the format of a continuous backup, with the rules for reading, extending and pruning it.
// docs/decisions/0033-backup.md has the reasons.
//
// # Words
//
//	point    a state of one stream with its consumers; it is complete, or has the changes since its parent
//	round    one upload of a writer: packs, and then an index
//	target   a stream to which another one hands messages over
//	writer   a sequence of rounds; a server has two, so that a large upload does not delay the others
//	pack     an object with messages and consumers of many streams
//	extent   a part of a pack that belongs to one stream
//	index    an object with the points of one round
//	base     an object with the oldest points, into which pruning folds all indexes that are older than keep
//	heads    an object with the newest point of each stream; it also commits a base
//	chain    a complete point, which is a full backup of its stream, with its descendants
//	orphan   a point that has lost an ancestor
//	notice   an object that names damage, or chains that must end
//
// # Ownership
//
// A Place is immutable. Each other value belongs to one goroutine at a time, which may block on the backup repository. The
// package starts no goroutine, reads no clock and draws no random number.
//
// # Invariants
//
//	I1 A name is written with one content only.
//	I2 An index is written after its packs, and a base after its packs.
//	I3 An index refers only to its own packs, and to parents by their ids. So pruning may move any data.
//	I4 Objects are removed only by the server that has committed the newest base, and only if that base does not need them.
//	   A full repository has exceptions, see full.go.
//	I5 The order of a stream's points is that of Compare, which reads no time.
//	I6 Pruning removes an unreadable index or base, or an orphan, only when the duration keep has passed since an audit
//	   found that no newest point needs it.
//
// # Format
//
// Version 1. A name has four numbers of 16 hexadecimal digits, with dashes between them. Other names are left alone.
//
//	meta/owner-  epoch, owner, random, renewal    the claim of a server or cluster; it is renewed if the repository has gone back
//	meta/free-   epoch, next owner, random, turn  the result of "backup adopt"; the next owner may be 0
//	meta/start-  writer, number, random, keep     the newest process of a server, see start.go
//	meta/base-   generation, random, 0, 0
//	meta/heads-  generation, random of the base, time, random; generation 0 stands for an empty base
//	meta/notice-    type, time, random, 0         see notice.go; release 0.2.0 ignores this kind and the next three
//	meta/verified-  time, time of pruning, random, 0
//	meta/hold-      keep, end, random, 0          see hold.go
//	copies/index-, copies/base-                   the numbers and the bytes of the original, see copies.go
//	points/index-  writer, round, random, 1 if a point continues one that its writer has read from the repository, else 0
//	packs/pack-    writer, round, random as in the index, number; from pruning: 0, generation, random of the base, number
//
// A pack is a sequence of frames, and each other object is one frame. Numbers are little-endian.
//
//	frame    size of body u32 | version u8 | flags u8 | key id u32 | body | sum u64
//
// The sum is the xxh64 of the object's name, the frame's offset as u64, and the frame before the sum. The flag 1 means
// that the content is an S2 block. A key id other than 0 means that the body is sealed with AES-256-GCM: the nonce is the
// offset, the head of the frame is authenticated, and the key is derived from the key file and the object's name (keys.go).
//
// A frame of messages has, for each: uvarint distance from the sequence before, varint distance from the time before, uvarint
// sizes of subject, header and payload, and these three. The first distances are from 0. The two parts of a point are JSON,
// see Definitions and Positions. The methods named code in point.go and notice.go list the fields of all other objects: numbers
// are uvarints, signed ones varints, sums and ids u64, and texts and lists begin with their length.
package backuprepo
