// Package readers tests that a consumer loses and reorders nothing when its readers come and go.
package readers
