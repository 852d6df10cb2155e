package store

// Stream is the former name of Messages.
//
// Deprecated: Use Messages.
type Stream = Messages

// Consumer is the former name of ConsumerState.
//
// Deprecated: Use ConsumerState.
type Consumer = ConsumerState
