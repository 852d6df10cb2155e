// Package memtree has the rules that file systems in memory share, with the errors of a real file system.
// The caller serializes all calls on one tree and its handles.
package memtree
