// Package invariant detects bugs in the server while it runs.
//
// Transitions and Owner check state machines and the owners of state. They run only in builds tagged invariants, as in
// the simulation, and they panic. In other builds they cost nothing.
//
// Failf serves the assertions that run in every build. See docs/decisions/0047-assertions.md before you add one.
package invariant
