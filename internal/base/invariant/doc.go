// Package invariant checks the transitions of state machines and the owners of state. The checks run only in builds
// tagged invariants, as in the simulation, and they panic. In other builds they cost nothing.
package invariant
