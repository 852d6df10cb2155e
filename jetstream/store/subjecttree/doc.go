// Package subjecttree maps subjects to values and finds them by pattern.
//
// A subject is a string; a pattern is a subject whose tokens may be the partial (`*`) or full (`>`) wildcard. Walks are in the
// byte order of subjects.
//
// One goroutine owns a Tree. Find and Insert return pointers to values in the tree, which are valid until the subject is
// deleted. The store does without that promise and uses the index below the tree, which takes a third of the memory.
package subjecttree
