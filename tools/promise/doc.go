// Command promise adds the exported API of a release to a Go file that uses every promised name with its
// type. The file compiles as long as programs written for any release compile. It lets the compiler
// judge, so a type may become an alias of another one. No declaration ever leaves the file.
//
//	cd tools && go run ./promise CHECKOUT ../conformance/promise/names_test.go
//
// The file checks functions, variables, constants, fields and methods with their types. It also checks that
// interfaces have no further methods and that comparable types stay comparable. It does not check values of
// constants, and allows further fields in structs. Of a declaration that mentions an unexported type it checks
// only the name.
package main
