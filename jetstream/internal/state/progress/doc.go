// Package progress holds what a mirror or source tracks in addition to its last sequence: the name of its consumer, the messages that it
// has copied under earlier configurations, and its statistics. A link changes this state, and the leader of the stream stores and shows it.
//
// # Words
//
// A selection is the set of messages that a configuration asks for. A span is the part of a selection that has been copied. After
// an update of its selection, a source reads its origin from the configured start again, and leaves out its spans. A claim
// is a set of spans from another source, which the origin has yet to confirm. A retired consumer is a durable consumer at an
// origin that no source uses any more.
//
// # Format
//
// A Record and a Summary are JSON in the metadata of a consumer's entry. Every release ignores unknown metadata, so they need no
// feature level.
package progress
