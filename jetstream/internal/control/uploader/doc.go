// Package uploader writes the continuous backup of the streams that a server leads, and prunes the backup repository.
// Package backuprepo defines the format and its terms.
//
// # Steps of a round
//
//	probe     each shard hashes the state of its streams; without a change, the round ends here     capture.go
//	access    checks the owner and the newest indexes; a new leader reads the heads of others        round.go
//	capture   each changed stream gets a pin, which counts when the stream has committed its state   capture.go
//	targets   streams that hand messages over learn how far their targets are                        targets.go, positions.go
//	upload    the messages go from the pins to packs, and then the index follows                     upload.go
//	compare   the members of a cluster tell each other which repository they see                          members.go
//
// Between rounds, the job prunes (prune.go) and verifies (verify.go). A large upload, pruning and an audit
// let further rounds run between their requests. A server that stops requests its last rounds (finish.go).
//
// # Ownership
//
// One job of package transfer owns all state. It blocks on repository requests, and sleeps while it waits for anything
// else. Time, timers and random numbers come from port.Env. Any goroutine may call the exported methods.
//
// # Invariants
//
//	I1 A restore point contains only committed state, and leadership was confirmed after the point's parent was read.
//	I2 A point continues its parent only if the stream has the parent's history, see continues. Otherwise it is a full backup.
//	I3 No shard waits for the job; only redrives pause, for at most holdMax. A pin is released when disk space runs low.
//	I4 A stream counts as deleted only if the controller or the meta state says so.
package uploader
