// Package sample takes surveys of a server for the metrics and the dashboard, and shares them
// between all readers. It does the same with the answers of other members.
//
// # Words
//
//   - survey: see package survey.
//   - baseline: an earlier survey from which rates are measured.
//   - overdue: a survey has not ended in time, because a loop or a shard does not answer.
//
// # Ownership
//
// A survey runs on a goroutine of its own, at most one of each kind. Its result is immutable.
//
// # Invariants
//
//   - I1 Nothing runs and nothing is kept unless somebody has asked within the last minutes.
//   - I2 A survey is cached for a time that grows with its size. So the share of CPU time for surveys has a limit, whatever
//     the number of readers and the size of the server.
//   - I3 A reader waits at most patience. Then it gets the last survey, marked as overdue: a
//     server with a stuck disk must still be able to say so.
package sample
