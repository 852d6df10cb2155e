// Package httpauth tests the ways into a server that nats-server lacks, and their guards: the HTTP API, logins with tokens of
// OpenID Connect, rate limits, the verified sender, and renewed certificates.
//
// The clients are net/http, curl, Chromium, nats.go and Paho. The provider of tokens is oidc-provider for Node.js. The script
// that starts it and the page for Chromium are in testdata; tsc and oxlint check them.
package httpauth
