// Package fair orders work that strangers cause before they have logged in: TLS handshakes
// and signatures. What one address sends delays other addresses little.
package fair
