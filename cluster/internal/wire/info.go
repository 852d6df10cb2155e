package wire

import (
	"encoding/json"

	"peregrine/codec"
)

// ServerInfo has the fields that all INFO lines between servers begin with.
type ServerInfo struct {
	ID           string `json:"server_id"`
	Name         string `json:"server_name"`
	Version      string `json:"version"`
	Proto        int    `json:"proto"`
	Go           string `json:"go"`
	Host         string `json:"host"`
	Port         int    `json:"port"`
	Headers      bool   `json:"headers"`
	AuthRequired bool   `json:"auth_required,omitempty"`
	TLSRequired  bool   `json:"tls_required,omitempty"`
	TLSVerify    bool   `json:"tls_verify,omitempty"`
	MaxPayload   int32  `json:"max_payload"`
}

// InfoLine returns an INFO line. v consists of fields that JSON can always represent.
func InfoLine(v any) []byte { return jsonLine(codec.AppendInfo, v) }

// ConnectLine is InfoLine for a CONNECT.
func ConnectLine(v any) []byte { return jsonLine(codec.AppendConnect, v) }

func jsonLine(frame func(dst, body []byte) []byte, v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("cluster: " + err.Error())
	}
	return frame(make([]byte, 0, len(b)+16), b)
}

// ProtoTracing is the protocol level of servers that trace messages for each other.
const ProtoTracing = 3

// SubjectRule lists subjects in INFO.
type SubjectRule struct {
	Allow []string `json:"allow,omitempty"`
	Deny  []string `json:"deny,omitempty"`
}
