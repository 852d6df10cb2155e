package config

import "peregrine/internal/config/grammar"

// SenderInfo names subjects on which the server tells who has sent a message.
type SenderInfo struct {
	Account  string
	Subjects []string
}

var senderInfoOption = blockList("sender_info", func(p *Peregrine) *[]*SenderInfo { return &p.SenderInfo }, &senderInfoBlock,
	checkSenderInfo,
	Spec{Unset: "none", Log: "sender_info",
		Doc: "Subjects on which the server sets the `Nats-Request-Info` header. See [security.md](security.md#sender-identity)."})

var senderInfoBlock = block[*SenderInfo]{entries: []entry[*SenderInfo]{
	accountKey(func(s *SenderInfo) *string { return &s.Account }, "Account that contains the subjects."),
	texts("subjects", "subjects", func(s *SenderInfo) *[]string { return &s.Subjects },
		Spec{Unset: "required", Range: "subjects or wildcards", Reload: Live, Doc: "Subjects whose messages get the header."}),
}}

func checkSenderInfo(r *reader, v *grammar.Value, s *SenderInfo, _ []*SenderInfo) {
	if len(s.Subjects) == 0 {
		r.errorf(v, `this entry of sender_info needs subjects, such as subjects: ["orders.>"]`)
	}
	if err := checkSubjects(s.Subjects, false); err != nil {
		r.errorf(v, "%v", err)
	}
	r.needAccount(v, s.Account)
}
