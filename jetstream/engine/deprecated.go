package engine

// Stream is the former name of StreamAsset.
//
// Deprecated: Use StreamAsset.
type Stream = StreamAsset

// Consumer is the former name of ConsumerAsset.
//
// Deprecated: Use ConsumerAsset.
type Consumer = ConsumerAsset
