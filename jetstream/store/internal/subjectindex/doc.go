// Package subjectindex maps subjects to values in little memory, and finds them by pattern.
//
// # Words
//
// A subject is a string; a pattern is a subject whose tokens may be the partial (`*`) or full (`>`) wildcard. The index is
// a B+ tree. A node stores the common prefix of its keys once. Of each key it stores a head, which is the next four bytes
// as a number, and the tail, which is the rest. Most comparisons need only the heads.
//
//	orders.eu.1, orders.eu.2, orders.us
//
//	prefix "orders."   heads "eu.1" "eu.2" "us"   no tails
//
// A subject costs its value, eight bytes, its tail, and about a sixth of that for spare room and nodes. It is not an object of
// its own, so the garbage collector has little to visit.
//
// # Ownership
//
// One goroutine owns an Index. A pointer to a value is valid until any subject is added or deleted. The subjects that a
// walk passes to its visitor are borrowed.
//
// # Invariants
//
//	I1 Walks are in the byte order of subjects.
//	I2 After a subject that does not match, a search skips all subjects that fail at the same byte.
//	I3 All leaves have the same depth, and only the root may be an empty leaf.
//	I4 Bytes is the sum of the sizes of all nodes.
//
// # Failure
//
// None: any bytes below 4 MiB are a subject.
//
// # Sources
//
// Bayer, Unterauer: Prefix B-Trees, 1977. Graefe, Larson: B-tree Indexes and CPU Caches, ICDE 2001.
package subjectindex
