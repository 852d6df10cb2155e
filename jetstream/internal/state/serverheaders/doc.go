// Package serverheaders measures the headers that servers add to a message after they have accepted it. Limits for clients leave them out,
// so that a message that was accepted once can be copied, scheduled, kept as a dead letter and restored under the same limits.
package serverheaders
