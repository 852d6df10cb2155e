package api

import (
	"bytes"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"strings"
)

// MaxRequestSize is the size in bytes of the largest request body that is read. The decoded
// request is at most fifty times as large.
const MaxRequestSize = 16 << 20

// Decode reads the JSON body of a request into v, a pointer to one of the request types. In
// strict mode, unknown members are errors. An empty body leaves v unchanged.
//
// Errors: ErrInvalidJSON with the reason, and the offset in bytes of a syntax error.
func Decode(body []byte, v any, strict bool) *Error {
	if len(body) > MaxRequestSize {
		return ErrInvalidJSON.With(fmt.Sprintf("request of %d bytes exceeds the maximum of %d", len(body), MaxRequestSize))
	}
	if r, ok := v.(*MsgGetRequest); ok && plainGet(body, r) {
		return nil
	}
	err := decodeStrict(body, v)
	if err != nil && !strict {
		err = json.Unmarshal(body, v)
	}
	if err != nil {
		return ErrInvalidJSON.With(jsonText(err))
	}
	return nil
}

// decodeLoose is for the bodies that are never read strictly. Its texts have no offsets.
func decodeLoose(body []byte, v any) *Error {
	if len(body) > MaxRequestSize {
		return Decode(body, v, false)
	}
	if err := json.Unmarshal(body, v); err != nil {
		return ErrInvalidJSON.With(jsonText(err))
	}
	return nil
}

// onePass decodes like encoding/json. That package reads the text twice more, only to report errors in its own way.
var onePass = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true), json.ReportErrorsWithLegacySemantics(false))

// decodeStrict decodes every JSON value in body into v, one after the other.
func decodeStrict(body []byte, v any) error {
	if jsonv2.Unmarshal(body, v, onePass) == nil {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	for {
		err := d.Decode(v)
		if err == io.EOF {
			return nil
		}
		if syntax := (*json.SyntaxError)(nil); errors.As(err, &syntax) {
			return fmt.Errorf("%w at offset %d", err, syntax.Offset)
		}
		if err != nil {
			return err
		}
	}
}

// serverWords maps names of Go types here to those of nats-server, which are in its error
// texts.
var serverWords = map[string]string{
	"api": "server",

	"AccountInfoRequest":    "JSApiAccountInfoRequest",
	"ConsumerPauseRequest":  "JSApiConsumerPauseRequest",
	"ConsumerResetRequest":  "JSApiConsumerResetRequest",
	"ConsumerUnpinRequest":  "JSApiConsumerUnpinRequest",
	"ConsumersRequest":      "JSApiConsumersRequest",
	"MetaRescueRequest":     "JSApiMetaRescueRequest",
	"MsgDeleteRequest":      "JSApiMsgDeleteRequest",
	"MsgGetRequest":         "JSApiMsgGetRequest",
	"PagedRequest":          "ApiPagedRequest",
	"PeerRequest":           "JSApiStreamRemovePeerRequest",
	"ServerRequest":         "JSApiMetaServerRemoveRequest",
	"StepDownRequest":       "JSApiLeaderStepdownRequest",
	"StreamInfoRequest":     "JSApiStreamInfoRequest",
	"StreamListRequest":     "JSApiStreamListRequest",
	"StreamMoveRequest":     "JSApiMetaServerStreamMoveRequest",
	"StreamNamesRequest":    "JSApiStreamNamesRequest",
	"StreamPurgeRequest":    "JSApiStreamPurgeRequest",
	"StreamRestoreRequest":  "JSApiStreamRestoreRequest",
	"StreamSnapshotRequest": "JSApiStreamSnapshotRequest",

	"ConsumerLimits":   "StreamConsumerLimits",
	"LostData":         "LostStreamData",
	"Republish":        "RePublish",
	"SourceConsumer":   "StreamConsumerSource",
	"SubjectTransform": "SubjectTransformConfig",
}

// jsonTextMax bounds the characters of an error, which can quote a key or a value of the request.
const jsonTextMax = 1000

// jsonText returns the text of an error of encoding/json, with the reference's names for
// the types in it.
func jsonText(err error) string {
	text := err.Error()
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		renamed := *wrong
		renamed.Struct = withServerWords(wrong.Struct)
		text = renamed.Error()
		if before, kind, found := strings.CutLast(text, " of type "); found { // the path before it has the client's keys
			text = before + " of type " + withServerWords(kind)
		}
	}
	return fmt.Sprintf("%.*s", jsonTextMax, text)
}

func withServerWords(rest string) string {
	var b strings.Builder
	for rest != "" {
		n := strings.IndexFunc(rest, func(r rune) bool { return !isWordRune(r) })
		if n < 0 {
			n = len(rest)
		}
		if to, ok := serverWords[rest[:n]]; ok {
			b.WriteString(to)
		} else {
			b.WriteString(rest[:n])
		}
		if rest = rest[n:]; rest != "" {
			b.WriteByte(rest[0])
			rest = rest[1:]
		}
	}
	return b.String()
}

func isWordRune(r rune) bool {
	return r == '_' || '0' <= r && r <= '9' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z'
}

// IsJSON reports whether body begins like a JSON object or array. Requests with an optional body
// ignore any other body.
func IsJSON(body []byte) bool {
	body = trimSpace(body)
	return len(body) > 0 && (body[0] == '{' || body[0] == '[')
}

// IsEmpty reports whether body is nothing or an empty JSON object.
func IsEmpty(body []byte) bool {
	if len(body) == 0 {
		return true
	}
	body = trimSpace(body)
	return len(body) >= 2 && body[0] == '{' && body[len(body)-1] == '}' && len(trimSpace(body[1:len(body)-1])) == 0
}

// trimSpace removes the blanks that JSON knows from both ends.
func trimSpace(b []byte) []byte {
	for len(b) > 0 && isSpace(b[0]) {
		b = b[1:]
	}
	for len(b) > 0 && isSpace(b[len(b)-1]) {
		b = b[:len(b)-1]
	}
	return b
}

func isSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\n' || c == '\r' }
