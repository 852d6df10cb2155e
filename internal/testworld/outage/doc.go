// Package outage is a disk for tests whose block files cannot be read for a while.
package outage
