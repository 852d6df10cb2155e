// Package dial makes the TCP connections to other servers: lookups of names, attempts for each address, HTTP proxies
// and the pauses between attempts. It also finds the address that this server advertises.
//
// Lookups and attempts wait, so they never run on a loop. All goroutines may share a Dialer.
package dial
