// Package backups has the sub-commands of "peregrine backup": list, check and restore. They only read the backup repository.
//
// A restore of everything fills a data directory through package storeimport (into.go). A restore of one stream sends a
// feed to a running server through package migrate (send.go). The results are also the JSON of the commands.
//
// A restore either is complete or fails. With Selection.AcceptLoss it goes on, and reports each loss and omission (loss.go).
// The copy of a bucket gets the subjects of its new name (bucket.go).
// Requests to S3 are retried (retry.go), and each object is downloaded once (cache.go).
//
// # Memory
//
// The commands read all indexes. They need about 3 KB of memory for each stream, and 0.5 KB for each change of its leader. A restore
// needs up to 25 bytes more for each point that it uses.
//
// # Owner of the files
//
// If root restores into a folder of another user, that user gets the files.
package backups
