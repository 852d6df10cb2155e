// Package gather decides whether a group commit waits for the callers that the previous one has answered.
//
// A caller is a client that sends its next request only after the answer. If each write begins at once, such callers form two groups
// that take turns, and each request waits for two writes. A short wait merges the groups:
//
//	at once     │ write A │ write B │ write A │ write B │
//	gathered    │ write A │ │ write A+B │ │ write A+B │
//
// The wait would only delay requests that arrive at random. So Callers checks after each commit, even if it does not wait, whether as
// many requests arrive within half a write as were answered. It recommends a wait only after several such returns.
//
// Times are nanoseconds of the owner's clock. Only speed depends on them.
package gather
