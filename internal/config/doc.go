// Package config has the table of all options and everything that reads the table:
// parsing, defaults, checks, reload, flags, documentation.
//
// # Words
//
// An option is a key of a block, or of the file itself. Its entry in the table has the
// name, type, range, default, reload rule, flag and documentation, and names the
// program's code that uses the option. A path identifies an option: "cluster.pool_size"; "[]"
// stands for the items of a list. A part is a piece of the server, such as clustering;
// options of a part that does not exist yet are refused.
//
// # The way of a configuration
//
//	file ─▶ grammar ─▶ Load ─▶ ApplyFlags ─▶ Complete ─▶ Missing ─▶ the server
//	                    │                       │            │
//	          keys, types, ranges     defaults, rules    parts that do
//	          (*Problems, with places) between options   not exist
//
// A reload repeats these steps with the same flags. Then Diff returns the changes, or
// the reason for refusing them.
//
// # Adding an option
//
// The entry goes into the table of its block, the field into the struct beside it.
// Structs of other packages name an option in a tag, and Fill sets their fields.
//
// # Files
//
// Each block has a file with its struct, its table and its checks. table.go reads
// tables, kinds.go has the types of options, limits.go the rules between options.
//
// # Ownership
//
// One goroutine builds the options and calls Complete once. After that they never
// change, so goroutines share them behind an atomic pointer. The package keeps no
// reference to them.
//
// # Invariants
//
//	I1 Load accepts what nats-server -t accepts and refuses the rest at the same
//	   lines; testdata/exceptions.txt lists the exceptions.
//	I2 Each key is declared in one place. A key without an entry is refused.
//	I3 Reading never panics, whatever the file contains.
//	I4 The program reads every option that is accepted. An option without effect
//	   says why.
//	I5 Values of secret options are in no message and in no output of Show.
//
// # Differences from nats-server
//
// Load reports all problems of a file in the order of the file, not the first one of
// each block. The refusal of a changed block names the key. A reload applies all flags
// again, so a server with a name from a flag can reload. Unchanged users are not reported as
// changed. The block of trusted proxies can appear and disappear in a reload. JetStream
// syncs before it acknowledges, unless the file says otherwise. Keys of the Windows
// certificate store have no effect.
//
// # Sources
//
// The running nats-server 2.15.4: conformance/config gives it every file of testdata.
// The documentation of nkeys and JWTs.
package config
