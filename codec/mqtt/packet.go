package mqtt

// Version is the protocol level of a connection.
type Version uint8

// The versions that the parser accepts.
const (
	V311 Version = 4
	V5   Version = 5
)

// Type is the type of a packet.
type Type uint8

// All packet types.
const (
	Connect Type = iota + 1
	ConnAck
	Publish
	PubAck
	PubRec
	PubRel
	PubComp
	Subscribe
	SubAck
	Unsubscribe
	UnsubAck
	PingReq
	PingResp
	Disconnect
	Auth
)

var typeNames = [16]string{
	"packet type 0", "CONNECT", "CONNACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP",
	"SUBSCRIBE", "SUBACK", "UNSUBSCRIBE", "UNSUBACK", "PINGREQ", "PINGRESP", "DISCONNECT", "AUTH",
}

// String returns the name that the standard uses.
func (t Type) String() string { return typeNames[t&15] }

// Code is a reason code of MQTT 5. The encoders translate it for version 3.1.1.
// A code below 0x80 reports a success; in a SUBACK it is the granted QoS.
type Code uint8

// The reason codes that a server sends or acts on.
const (
	Success                 Code = 0x00
	NoSubscriptionExisted   Code = 0x11
	UnspecifiedError        Code = 0x80
	MalformedPacket         Code = 0x81
	ProtocolError           Code = 0x82
	UnsupportedVersion      Code = 0x84
	ClientIDNotValid        Code = 0x85
	BadUserNameOrPassword   Code = 0x86
	NotAuthorized           Code = 0x87
	ServerUnavailable       Code = 0x88
	ServerShuttingDown      Code = 0x8b
	BadAuthenticationMethod Code = 0x8c
	KeepAliveTimeout        Code = 0x8d
	SessionTakenOver        Code = 0x8e
	TopicFilterInvalid      Code = 0x8f
	TopicNameInvalid        Code = 0x90
	PacketIDNotFound        Code = 0x92
	ReceiveMaximumExceeded  Code = 0x93
	TopicAliasInvalid       Code = 0x94
	PacketTooLarge          Code = 0x95
	QuotaExceeded           Code = 0x97
	AdministrativeAction    Code = 0x98
	RetainNotSupported      Code = 0x9a
	QoSNotSupported         Code = 0x9b
	ConnectionRateExceeded  Code = 0x9f
	MaximumConnectTime      Code = 0xa0
)

// Error is a violation of the protocol. The connection cannot continue after it.
type Error struct {
	Code   Code
	Reason string // contains no text of the client
}

func (e *Error) Error() string { return e.Reason }

// Packet is one packet. Its slices are borrowed from the input of the parser.
//
//	CONNECT                            Properties Login
//	PUBLISH                            Properties ID QoS Dup Retain Topic Payload
//	PUBACK, PUBREC, PUBREL, PUBCOMP    Properties ID Code
//	SUBSCRIBE, UNSUBSCRIBE             Properties ID Filters
//	DISCONNECT, AUTH                   Properties Code
//
// Parser.Next clears the other fields, except for Login.
type Packet struct {
	Type       Type
	QoS        uint8
	Dup        bool
	Retain     bool
	Code       Code
	ID         uint16
	Topic      []byte
	Payload    []byte
	Properties Properties
	Filters    Filters
	Login      Login
}

// Login contains the fields of a CONNECT.
type Login struct {
	V31        bool // the client speaks version 3.1, whose further packets are parsed and encoded as those of V311
	Bridge     bool // the client is a broker. It wants no echo of its own messages, and all others with their RETAIN flag
	CleanStart bool
	KeepAlive  uint16 // seconds; 0: no limit
	ClientID   []byte
	User       []byte // nil if absent
	Password   []byte // nil if absent

	WillTopic      []byte // nil if there is no will
	WillPayload    []byte
	WillProperties Properties
	WillQoS        uint8
	WillRetain     bool
}

// Filters iterates over the topic filters of a SUBSCRIBE or UNSUBSCRIBE.
type Filters struct {
	rest    []byte
	options bool // a byte of options follows each filter
}

// Filter is a topic filter. The options are zero in an UNSUBSCRIBE.
type Filter struct {
	Text              []byte
	QoS               uint8
	NoLocal           bool
	RetainAsPublished bool
	// RetainHandling is 0 to send retained messages, 1 to send them only for a new subscription, and 2 to send none.
	RetainHandling uint8
}

// Next returns the next filter, or false after the last one.
func (fs *Filters) Next() (f Filter, ok bool) {
	if len(fs.rest) == 0 {
		return f, false
	}
	r := reader{rest: fs.rest}
	f.Text = r.binary()
	if fs.options {
		o := r.uint8()
		f.QoS = o & 3
		f.NoLocal = o&4 != 0
		f.RetainAsPublished = o&8 != 0
		f.RetainHandling = o >> 4 & 3
	}
	fs.rest = r.rest
	return f, true
}
