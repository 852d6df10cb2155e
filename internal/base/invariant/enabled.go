//go:build invariants

package invariant

// Enabled reports whether this build is tagged invariants.
const Enabled = true
