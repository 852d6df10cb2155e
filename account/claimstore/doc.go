// Package claimstore keeps the JWTs of accounts in a folder.
//
// # Words
//
// A token is an account's JWT. Its key is the id of the account's key, which is also
// the name of its file. Two stores with the same hash have the same tokens. A
// store that evicts is a cache: when it is full, it drops the token that was not
// used for the longest time.
//
// # Ownership
//
// Any goroutine may use a Store, except event loops, because it reads and writes
// files. The folder belongs to one Store.
//
// # Invariants
//
//	I1  A name that is not such an id touches no file.
//	I2  The file of a key holds one whole token, the old or the new one, after a
//	    crash too.
//	I3  Nothing outside of the folder is read or written, whatever is in it.
//	I4  When Save or Delete returns no error, the change is on disk, also if an earlier
//	    process failed to sync the same change.
//	I5  Update, SaveIfNewer and Merge never go back to a token that was issued before a
//	    trusted one, or up to the time of a deletion. A cache forgets evicted tokens.
//
// # Format
//
// <dir>/<key>.jwt contains the token and nothing else. With Deletion Rename, a
// deleted token is kept as <key>.jwt.deleted. nats-server reads and writes the
// same files. <key>.jwt.tombstone contains the newest signed request that has
// deleted the account, and <key>.jwt.expired its last expired token. Earlier
// releases and nats-server ignore these two. nats-server 2.15.4 keeps the request
// in <key>.jwt.deleted, where the store finds it too.
//
// # Failure
//
// Files that cannot be tokens (another name, a link, too large) are ignored and
// stay as they are. The store does not check whether a token is genuine; its
// readers do. Open removes temporary files of interrupted writes. If the folder
// has been removed, the next token creates it again.
package claimstore
