// Command crossvet runs the analysers of go vet on packages and their tests, for several platforms. "make crossvet" runs it.
//
//	crossvet -platforms "darwin/arm64 windows/amd64" ./...
//
// It reads dependencies from their source. go vet would first compile everything for each platform, and take several
// times as long. For platforms other than this machine's, it skips the function bodies of dependencies, so the analysers
// do not learn there which functions of a library wrap Printf.
package main
