// Package certs configures TLS: the certificates that a listener presents, and the
// peers that it accepts.
//
// # Words
//
//   - responder: a server that knows whether certificates were revoked (OCSP, RFC
//     6960). Its answers are signed and hold for a limited time.
//   - staple: an answer about a server's own certificate, which the server sends in
//     its handshakes.
//   - link: a certificate of a chain together with its issuer.
//   - pinned key: if keys are pinned, peers with other keys are refused.
//
// # Ownership
//
// Options do not change after their first use. A Stapler runs one goroutine for each
// stapled certificate. That goroutine asks responders and writes files; handshakes
// read its latest staple. Peers.Verify runs on the goroutine of a handshake and may
// wait for a responder, so event loops must not call it. All methods of a Cache are
// safe for concurrent use.
//
// # Limits
//
// An answer of a responder has at most answerMax bytes. A cache holds at most
// cacheMax answers.
//
// # Failure
//
// If no responder gives a valid answer about a peer, the peer is refused, unless the
// options allow it. The answer "unknown" about the server's own certificate changes
// nothing while an earlier staple is valid. When the staple has expired and there is
// no new one, handshakes fail.
package certs
