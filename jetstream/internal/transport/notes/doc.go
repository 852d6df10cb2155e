// Package notes lists the kinds of notes of a replicated stream.
//
// A note is a record that a leader adds to an entry with engine.Group.Tell. It changes no store. Followers pass each note
// to the packages overlap and failover, which ignore the kinds of the other one. A replica that restarts or gets a snapshot
// may miss a note.
//
// # Format
//
// The first byte is the kind. Numbers are little-endian. A replica ignores a note of an unknown kind, a note that is too
// short, and further bytes. Logs hold notes, so a number never gets another meaning.
package notes
