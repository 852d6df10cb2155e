// Package bucket is the place of a backup in memory, with faults, for tests.
package bucket
