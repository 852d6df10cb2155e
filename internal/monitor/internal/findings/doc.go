// Package findings decides what an operator should look at, in the whole cluster. The dashboard, the metrics and /statusz show its result.
//
// # Words
//
//   - finding: see survey.Finding.
//   - report: the findings of one server, with its release and its last reload.
//
// # Ownership
//
// Each request checks this server, asks the other members for their reports, and merges them. Nothing runs in between, except
// Board.Observe. The only state is that of observer, which has a lock, and the flag of Board.AwaitStop.
//
// # Invariants
//
//   - I1 A finding does not depend on earlier requests. The parts of the server note the times that a check needs.
//   - I2 A report has only the findings of its own server, so a question never causes another one.
//   - I3 A member that could report and does not is a finding. A member that cannot report is none.
//   - I4 A report of another server is input: its size and its texts are bounded before use.
package findings
