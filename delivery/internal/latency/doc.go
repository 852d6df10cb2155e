// Package latency has the parts of measuring a service that need no account and no connection:
// the headers that ask for a measurement, its event, and the joining of the two halves that
// different servers measure. Package delivery takes the times and publishes the events.
//
// # Sources
//
// nats-server 2.15 for the headers and the JSON.
package latency
