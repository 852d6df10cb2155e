// Package latency implements the parts of service latency tracking that need no account or connection: the headers that
// request a measurement, the latency event, and the merging of the two halves that different servers measure. Package
// delivery takes the timestamps and publishes the events.
//
// # Sources
//
// nats-server 2.15 for the headers and the JSON.
package latency
