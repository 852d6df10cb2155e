// Package message converts between the PUBLISH packets of MQTT and the messages of NATS.
//
// # Format
//
// A message of an MQTT client has these header lines. Stored messages contain them, so they must not change.
//
//	Nmqtt-Pub            the QoS; always the first line, written as nats-server writes it
//	Nmqtt-Retain         1 if the message was published with RETAIN
//	Nmqtt-Kept           the id of the streams in which the publisher's server has stored the message for all sessions
//	Nmqtt-Rank           orders the connections of the publisher, see WithFencingToken
//	Nmqtt-Format         the payload format indicator
//	Nmqtt-Expires        the end of the message expiry interval, in Unix milliseconds
//	Nmqtt-Content-Type   the content type, escaped like a segment of a URL path if it is no valid header value
//	Nmqtt-Correlation    the correlation data, in base64
//	Nmqtt-Property       name=value, both escaped like a URL query: a user property that cannot be a header line
//	any other name       a user property
//
// The response topic is the reply subject.
//
// # Invariants
//
//	I1  A user property never becomes a header line whose name begins with Nats- or Nmqtt-, in any case.
//	I2  User properties reach another MQTT client unchanged and in their order.
package message
