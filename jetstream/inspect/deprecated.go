package inspect

// Stream is the former name of StreamPart.
//
// Deprecated: Use StreamPart.
type Stream = StreamPart

// Consumer is the former name of ConsumerPart.
//
// Deprecated: Use ConsumerPart.
type Consumer = ConsumerPart
