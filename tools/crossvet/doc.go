// Command crossvet runs the analysers of go vet on packages and their tests, for several platforms. "make crossvet" runs it.
//
//	crossvet -platforms "darwin/arm64 windows/amd64" ./...
//
// It reads dependencies from their source, and parses each file once for all platforms. go vet would first compile
// everything for each platform, and take several times as long. It checks the types of all packages for each platform. The analysers
// get a package again only if its files or the size of an int differ. Of libraries, it reads only the declarations and the function
// bodies that the analysers need.
package main
