// Package sublist stores subscriptions and finds those that match a subject.
//
// # Words
//
// A subject consists of tokens separated by dots. A pattern is a subject with a
// partial (`*`) or full (`>`) wildcard token; all other subjects are literal. A
// subscriber is a *T of the caller, either plain or a member of a queue group. The
// same *T can be only once in a subject and queue group. An entry is one subject or
// pattern with its set of subscribers. A set is narrow (immutable arrays, which
// results share) or wide (lanes of places, where a change touches one place). A Result
// lists the receivers of a message.
//
//	literal subject ─ hash ─▶ shard ─▶ table ─▶ entry ─▶ set
//	pattern ─ up to two leading literal tokens ─▶ trie of that prefix ─▶ entry ─▶ set
//
//	published a.b.c:  table["a.b.c"]  +  tries of "", "a", "a.b"
//
// # Types
//
// List, Cache and Result are thin typed wrappers (typed_*.go) around list, cache and result, which know no type of
// subscriber and are compiled once. handle.go connects the two. Patterns is an index for a fixed list, such as imports or mappings.
//
// # Ownership
//
// A List is shared. Any goroutine reads it without taking locks or writing memory; a
// writer holds the lock of the one shard to which its subject belongs. Writers change
// tables and trie nodes in place, one atomic word at a time. New nodes and entries are
// complete before they are linked. Values never move inside a table, and a larger
// table replaces the old one as a whole. A Cache belongs to one loop. A Result is
// shared and immutable, unless it is a caller's scratch.
//
// There is one trie for each prefix, and the literal children of nodes are in the
// shard's hash table. A copy-on-write trie with one root would be slower: with 100,000
// patterns `_INBOX.<id>.*`, each connect would copy the node of `_INBOX`.
//
// # Invariants
//
//	I1 A subscriber inserted before a match starts and not removed is in its result.
//	I2 A subscriber whose removal returned before a match starts is not in its result.
//	I3 A result is grouped by loop, loops ascending, and has each group once.
//	I4 A cached result holds until its literal's set, or a counter of the root, of
//	   its first token or of its first two tokens changes; other changes cost it a
//	   comparison at most.
//	I5 An empty list holds no table, node or entry.
//	I6 Watches are told of changes in order, one call at a time, with no lock held.
//
// # Failure
//
// Only invalid subjects are errors. Hashes are seeded per process (hash/maphash, as
// fast as xxhash on subjects of usual length), so a client cannot choose subjects
// that collide. Matching keeps its own list of branches, so the number of tokens
// is bounded by memory only; a match visits no trie node twice.
//
// # Sources
//
// Behaviour: nats-server 2.15.4, subject matching, queue groups, interest
// notification. One difference: in SubsetMatch and SubjectsCollide a token such as
// `*x` is a literal, as everywhere; the server compares its first byte only.
package sublist
