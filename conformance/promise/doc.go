// Package promise fails to compile if a change breaks the exported Go API of a release.
//
// names_test.go uses every exported name of every release with its type; tools/promise adds those of a new
// release. Never change a line to make the build pass: keep the old name as an alias, a field or a function
// that forwards. The list lacks only the changes that docs/compatibility.md names under "Go programs".
// It names the engines of Linux, so it is compiled only there.
//
// saved_test.go opens the data directories and backups that releases have written.
package promise
