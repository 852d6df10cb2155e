// Package republish tests the messages that the server itself publishes: their order, their backpressure, their headers, and the
// reports about those that a stream drops.
package republish
