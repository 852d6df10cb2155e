// Package backups has the sub-commands of "peregrine backup": list, check and restore. They only read the place.
//
// A restore of everything fills a data directory through package storeimport (into.go). A restore of one stream sends a
// feed to a running server through package migrate (send.go). The results are also the JSON of the commands.
package backups
