// Package topic converts MQTT topics and filters to NATS subjects, and subjects to topics.
//
// Each level of a topic becomes one token of the subject:
//
//	empty level     /
//	.               //
//	space           /20
//	*, >            /2A, /3E    as a whole level
//	+, #            *, >        as a whole level of a filter
//
// The first two rules are those of nats-server, which has no escape for spaces. Stored messages
// contain subjects, so these rules must not change.
package topic
