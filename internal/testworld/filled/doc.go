// Package filled makes values in which every field is set. A test of a copy that uses such a value also covers the fields
// that the type gets later.
package filled
