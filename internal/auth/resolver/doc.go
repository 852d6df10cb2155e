// Package resolver keeps the accounts of operator mode: it finds their tokens (JWTs), checks
// them, and tells the server when one changes or expires. It knows no connection.
//
// # Words
//
// A source is where the tokens are stored: memory, a web server or a folder. A full source keeps all tokens in its folder
// and compares them with other servers; a cache keeps those in use. To fetch is to ask the source. To push is to receive an
// unsolicited token. Accounts holds the accounts in use, and the Host is the server that they exist on.
//
// # Ownership
//
// Any goroutine may use Accounts. A loop may call only Current, Tag and Activates, which take no
// lock. All other methods may wait for the lock, a disk or another machine. Requests in the system
// account run on the goroutines of Queues.
//
// # Invariants
//
//	I1  The Host learns the changes of one account in the order in which they happened.
//	I2  A token takes effect only if a trusted operator has signed it, whatever its source. A reload that withdraws the key ends it.
//	I3  A folder answers a push only after all sessions have applied the new token.
//	I4  An account never goes back to a token with an earlier time of issue, or to one from before its deletion.
//	I5  After a restart, no login uses a folder before it is compared with another server's, unless none answers.
//
// # Format
//
// Package account/claimstore owns the files in a folder.
//
// # Sources
//
// nats-server 2.15.4 for the subjects, answers, log lines, the order of tokens and tombstones.
package resolver
