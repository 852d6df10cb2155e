//go:build race

package store

// raced means that pools drop at random what they hold, so allocations mean nothing.
const raced = true
