//go:build !race

package store

// raced: see raced_test.go.
const raced = false
