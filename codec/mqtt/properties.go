package mqtt

import "encoding/binary"

// Properties are encoded properties of MQTT 5, without the length in front of them.
type Properties []byte

// PropertyID identifies a property.
type PropertyID uint8

// The properties that clients send, and those with which a server answers.
const (
	PayloadFormat              PropertyID = 0x01
	MessageExpiry              PropertyID = 0x02
	ContentType                PropertyID = 0x03
	ResponseTopic              PropertyID = 0x08
	CorrelationData            PropertyID = 0x09
	SubscriptionID             PropertyID = 0x0b
	SessionExpiry              PropertyID = 0x11
	AssignedClientID           PropertyID = 0x12
	AuthenticationMethod       PropertyID = 0x15
	AuthenticationData         PropertyID = 0x16
	RequestProblemInformation  PropertyID = 0x17
	WillDelay                  PropertyID = 0x18
	RequestResponseInformation PropertyID = 0x19
	ResponseInformation        PropertyID = 0x1a
	ServerReference            PropertyID = 0x1c
	ReasonString               PropertyID = 0x1f
	ReceiveMaximum             PropertyID = 0x21
	TopicAliasMaximum          PropertyID = 0x22
	TopicAlias                 PropertyID = 0x23
	MaximumQoS                 PropertyID = 0x24
	RetainAvailable            PropertyID = 0x25
	UserProperty               PropertyID = 0x26
	MaximumPacketSize          PropertyID = 0x27
)

// Property is one property. Its ID decides which of the other fields count.
type Property struct {
	ID     PropertyID
	Number uint32
	Name   []byte // of a user property
	Value  []byte // a string or binary data
}

// form is the encoding of a value. For integers of a fixed size, it is that size in bytes.
type form uint8

const (
	formFlag   form = 1 // 0 or 1
	formUint16 form = 2
	formUint32 form = 4
	formVarint form = iota + 5
	formText
	formBinary
	formPair
)

// packetSet is a set of packets in which a client may send a property.
type packetSet uint8

const (
	inConnect packetSet = 1 << iota
	inWill
	inPublish
	inAck
	inSubscribe
	inUnsubscribe
	inDisconnect
	inAuth
)

var propertyRules = [64]struct {
	form      form
	allowedIn packetSet
	nonZero   bool
}{
	PayloadFormat:              {formFlag, inPublish | inWill, false},
	MessageExpiry:              {formUint32, inPublish | inWill, false},
	ContentType:                {formText, inPublish | inWill, false},
	ResponseTopic:              {formText, inPublish | inWill, false},
	CorrelationData:            {formBinary, inPublish | inWill, false},
	SubscriptionID:             {formVarint, inSubscribe, true},
	SessionExpiry:              {formUint32, inConnect | inDisconnect, false},
	AssignedClientID:           {formText, 0, false},
	AuthenticationMethod:       {formText, inConnect | inAuth, false},
	AuthenticationData:         {formBinary, inConnect | inAuth, false},
	RequestProblemInformation:  {formFlag, inConnect, false},
	WillDelay:                  {formUint32, inWill, false},
	RequestResponseInformation: {formFlag, inConnect, false},
	ResponseInformation:        {formText, 0, false},
	ServerReference:            {formText, inDisconnect, false},
	ReasonString:               {formText, inAck | inDisconnect | inAuth, false},
	ReceiveMaximum:             {formUint16, inConnect, true},
	TopicAliasMaximum:          {formUint16, inConnect, false},
	TopicAlias:                 {formUint16, inPublish, false},
	MaximumQoS:                 {formFlag, 0, false},
	RetainAvailable:            {formFlag, 0, false},
	UserProperty:               {formPair, 0xff, false},
	MaximumPacketSize:          {formUint32, inConnect, true},
}

var (
	errProperty      = &Error{MalformedPacket, "unknown property"}
	errPropertyPlace = &Error{ProtocolError, "property is not allowed in this packet"}
	errPropertyTwice = &Error{ProtocolError, "property appears more than once"}
	errPropertyValue = &Error{ProtocolError, "property has a value that is not allowed"}
)

// properties reads and checks the properties of a packet. Version 3.1.1 has none.
func (ps *Parser) properties(r *reader, where packetSet) Properties {
	if ps.Version != V5 {
		return nil
	}
	all := r.take(r.varint())
	list := reader{rest: all}
	seen := uint64(0)
	for len(list.rest) > 0 {
		p := list.property()
		switch rule := propertyRules[p.ID&63]; {
		case list.err != nil:
		case rule.allowedIn&where == 0:
			list.fail(errPropertyPlace)
		case seen&(1<<p.ID) != 0 && p.ID != UserProperty:
			list.fail(errPropertyTwice)
		case rule.nonZero && p.Number == 0, rule.form == formFlag && p.Number > 1:
			list.fail(errPropertyValue)
		case rule.form != formBinary && !(ValidText(p.Name) && ValidText(p.Value)):
			list.fail(errText)
		}
		seen |= 1 << p.ID
	}
	if list.err != nil {
		r.fail(list.err)
	}
	return all
}

func (r *reader) property() (p Property) {
	p.ID = PropertyID(r.uint8())
	switch f := p.ID.form(); f {
	case formFlag, formUint16, formUint32:
		p.Number = r.number(int(f))
	case formVarint:
		p.Number = uint32(r.varint())
	case formText, formBinary:
		p.Value = r.binary()
	case formPair:
		p.Name, p.Value = r.binary(), r.binary()
	default:
		r.fail(errProperty)
	}
	return p
}

// form returns 0 for an unknown property.
func (id PropertyID) form() form {
	if int(id) >= len(propertyRules) {
		return 0
	}
	return propertyRules[id].form
}

// Next removes the first property from ps and returns it. It returns false at the end, and for malformed bytes.
func (ps *Properties) Next() (Property, bool) {
	if len(*ps) == 0 {
		return Property{}, false
	}
	r := reader{rest: *ps}
	p := r.property()
	*ps = r.rest
	return p, r.err == nil
}

// Get returns the first property with that id.
func (ps Properties) Get(id PropertyID) (Property, bool) {
	for p, ok := ps.Next(); ok; p, ok = ps.Next() {
		if p.ID == id {
			return p, true
		}
	}
	return Property{}, false
}

// Append returns ps with p at its end. Strings must satisfy ValidText, and binary data has at most 65,535 bytes.
func (ps Properties) Append(p Property) Properties {
	ps = append(ps, byte(p.ID))
	switch p.ID.form() {
	case formFlag:
		return append(ps, byte(p.Number))
	case formUint16:
		return binary.BigEndian.AppendUint16(ps, uint16(p.Number))
	case formUint32:
		return binary.BigEndian.AppendUint32(ps, p.Number)
	case formVarint:
		return appendVarint(ps, int(p.Number))
	case formPair:
		ps = appendBinary(ps, p.Name)
	}
	return appendBinary(ps, p.Value)
}
