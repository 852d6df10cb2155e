// Package objects is the interface between a backup and its place: a bucket, a folder, or a model in a test.
//
// A place stores whole objects under names. It has no conditional writes and no renames. A write whose call has failed
// may still take effect, also later.
package objects
