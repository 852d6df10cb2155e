// Package minheap is a binary heap whose first element is the least one. Unlike container/heap it
// passes elements by their own type, so adding one allocates only when the slice grows.
//
// The operations are functions, because Go would compile methods again in each package that can reach a Heap.
//
// A Heap belongs to one goroutine. The same calls give the same order, also among equal elements.
package minheap
