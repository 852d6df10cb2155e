// Package promise fails to compile if a change breaks the exported Go API of a release.
//
// Each test file uses every exported name of one revision with its type; tools/promise writes these
// files. Never change a line to make the build pass: keep the old name as an alias, a field or a function
// that forwards. The file of c59a77d keeps only the lines that the next release lacks, without the changes
// that docs/compatibility.md lists under "Go programs".
// The files name the engines of Linux, so they are compiled only there.
package promise
