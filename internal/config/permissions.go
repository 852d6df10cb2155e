package config

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"peregrine/internal/config/grammar"
	"peregrine/sublist"
)

// Permissions limit the subjects of a user. Absent parts allow all subjects.
type Permissions struct {
	Publish   *SubjectPermission
	Subscribe *SubjectPermission
	Responses *ResponsePermission
}

// SubjectPermission allows and denies subjects. A subject in Subscribe may be followed
// by a blank and a queue group.
type SubjectPermission struct {
	Allow []string // nil allows all, empty allows none
	Deny  []string
}

// ResponsePermission allows a user to answer the requests that it receives.
type ResponsePermission struct {
	MaxMsgs int           // answers to one request; a negative value is no limit
	Expires time.Duration // time for the answers; a negative value is no limit
}

var allowedResponses = ResponsePermission{MaxMsgs: 1, Expires: 2 * time.Minute}

// permissions makes an option for permissions.
func permissions[T any](name string, aliases []string, at func(T) **Permissions, doc string) entry[T] {
	e := custom(name, kindBlock, func(r *reader, k key, into T) {
		if p := r.permissions(k.Value); p != nil {
			*at(into) = p
		}
	}, func(t T) any { return deref(*at(t)) },
		Spec{Aliases: aliases, Unset: "unrestricted", Range: "see the keys below", Reload: Live, Use: "User.Permissions", Doc: doc})
	return inside(e, &permissionsBlock)
}

func (r *reader) permissions(v *grammar.Value) *Permissions {
	if v.Kind != grammar.Map {
		r.errorf(v, "Expected permissions to be a map/struct, got %v", v)
		return nil
	}
	var given permissionsReading
	permissionsBlock.read(r, v.Map, "", &given)
	r.checkAllowList(given.publish, given.responses != nil)
	r.checkAllowList(given.subscribe, false)
	p := &Permissions{Publish: given.publish.permission(), Subscribe: given.subscribe.permission(), Responses: given.responses}
	if p.Responses != nil {
		// If publish has no list of its own, the user may publish only answers.
		if p.Publish == nil {
			p.Publish = new(SubjectPermission)
		}
		if p.Publish.Allow == nil {
			p.Publish.Allow = []string{}
		}
	}
	return p
}

const permissionRange = "an empty block allows all"

// permissionsReading is a Permissions while it is being read.
type permissionsReading struct {
	publish, subscribe *choice
	responses          *ResponsePermission
}

var permissionsBlock = block[*permissionsReading]{
	unknown: "Unknown field %q parsing permissions",
	entries: []entry[*permissionsReading]{
		inside(custom("publish", kindSubjects, func(r *reader, k key, p *permissionsReading) {
			p.publish = r.subjectPermission(k.Value, false)
		}, nil, Spec{Aliases: []string{"pub", "import"}, Unset: "unrestricted", Range: permissionRange, Reload: Live, Use: "Permissions.Publish", Doc: "Publish permissions. For routes, the subjects whose interest is sent."}), &choiceBlock),
		inside(custom("subscribe", kindSubjects, func(r *reader, k key, p *permissionsReading) {
			p.subscribe = r.subjectPermission(k.Value, true)
		}, nil, Spec{Aliases: []string{"sub", "export"}, Unset: "unrestricted", Range: permissionRange + `; "subject queue" is for a queue group`, Reload: Live, Use: "Permissions.Subscribe",
			Doc: "Subscribe permissions. For routes, the subjects whose interest is accepted."}), &choiceBlock),
		inside(custom("allow_responses", "boolean or block", func(r *reader, k key, p *permissionsReading) {
			switch {
			case k.Kind != grammar.Bool:
				p.responses = r.responsePermission(k.Value)
			case k.Bool:
				allowed := allowedResponses
				p.responses = &allowed
			}
		}, nil, Spec{Aliases: []string{"publish_allow_responses"}, Default: "false", Range: "true, false or see the keys below", Reload: Live, Use: "Permissions.Responses",
			Doc: "Let the user reply to requests even if `publish` does not allow the reply subject. Without `publish`, the user can publish only replies."}), &responseBlock),
	},
}

// subjectPermission reads allowed and denied subjects, in either of the two
// forms.
func (r *reader) subjectPermission(v *grammar.Value, queues bool) *choice {
	if v.Kind != grammar.Map {
		if subjects, ok := r.subjects(v, queues); ok {
			return &choice{SubjectPermission: SubjectPermission{Allow: subjects}, allowed: v}
		}
		return nil
	}
	if v.Map.Len() == 0 {
		return nil
	}
	c := choice{queues: queues}
	choiceBlock.read(r, v.Map, "", &c)
	return &c
}

// choice is a SubjectPermission while it is being read.
type choice struct {
	SubjectPermission
	queues  bool
	allowed *grammar.Value // the allow list in the file; nil: there is none
}

// permission returns nil if c is nil.
func (c *choice) permission() *SubjectPermission {
	if c == nil {
		return nil
	}
	return new(c.SubjectPermission)
}

var choiceBlock = block[*choice]{
	unknown: "Unknown field name %q parsing subject permissions, only 'allow' or 'deny' are permitted",
	entries: []entry[*choice]{
		then(subjectList("allow", func(c *choice) *[]string { return &c.Allow }, "all", "Subjects that are allowed."),
			func(_ *reader, k key, c *choice) { c.allowed = k.Value }),
		subjectList("deny", func(c *choice) *[]string { return &c.Deny }, "none", "Subjects that are denied, overriding `allow`."),
	},
}

func subjectList(name string, at func(*choice) *[]string, unset, doc string) entry[*choice] {
	return custom(name, kindTexts, func(r *reader, k key, c *choice) {
		*at(c), _ = r.subjects(k.Value, c.queues)
	}, nil, Spec{Unset: unset, Range: "subjects or wildcards", Reload: Live, Use: "SubjectPermission." + strings.ToUpper(name[:1]) + name[1:], Doc: doc})
}

// subjects reads a subject or a list of them, nil for an empty list.
func (r *reader) subjects(v *grammar.Value, queues bool) ([]string, bool) {
	var all []string
	switch v.Kind {
	case grammar.String:
		all = []string{v.Str}
	case grammar.List:
		for _, e := range v.List {
			if e.Kind != grammar.String {
				r.errorf(e, "Subject in permissions array cannot be cast to string")
				return nil, false
			}
			all = append(all, e.Str)
		}
	default:
		r.errorf(v, "Expected subject permissions to be a subject, or array of subjects, got %s", v.Kind)
		return nil, false
	}
	if err := checkSubjects(all, queues); err != nil {
		r.errorf(v, "%v", err)
		return nil, false
	}
	return all, true
}

// checkSubjects returns an error for the first invalid subject. With queues, a
// queue group may follow each subject.
func checkSubjects(subjects []string, queues bool) error {
	for _, s := range subjects {
		if sublist.IsValidSubject(s) {
			continue
		}
		parts := strings.Fields(s)
		switch {
		case !queues || len(parts) != 2:
			return fmt.Errorf("subject %q is not a valid subject", s)
		case !sublist.IsValidSubject(parts[0]):
			return fmt.Errorf("subject %q is not a valid subject", parts[0])
		case !sublist.IsValidSubject(parts[1]):
			return fmt.Errorf("queue %q is not a valid queue", parts[1])
		}
	}
	return nil
}

func (r *reader) responsePermission(v *grammar.Value) *ResponsePermission {
	if v.Kind != grammar.Map {
		r.errorf(v, "error parsing response permissions, expected a boolean or a map")
		return nil
	}
	p := allowedResponses
	before := len(r.Errors)
	responseBlock.read(r, v.Map, "", &p)
	if len(r.Errors) > before {
		return nil
	}
	return &p
}

var responseBlock = block[*ResponsePermission]{
	unknown: "Unknown field %q parsing permissions",
	entries: []entry[*ResponsePermission]{
		custom("max", kindInt, func(r *reader, k key, p *ResponsePermission) {
			if n, ok := r.integer(k.Value); ok && n != 0 {
				p.MaxMsgs = fit[int](n)
			}
		}, nil, Spec{Aliases: []string{"max_msgs", "max_messages", "max_responses"}, Default: "1", Range: "negative means unlimited", Reload: Live, Use: "MaxMsgs",
			Doc: "Maximum replies per request."}),
		custom("expires", kindDuration, func(r *reader, k key, p *ResponsePermission) {
			if k.Kind != grammar.String {
				r.errorf(k.Value, "error parsing expires, not a duration string")
			} else if d, err := time.ParseDuration(k.Str); err != nil {
				r.errorf(k.Value, "error parsing expires: %v", err)
			} else if d != 0 {
				p.Expires = d
			}
		}, nil, Spec{Aliases: []string{"expiration", "ttl"}, Default: `"2m"`, Range: "negative means unlimited", Reload: Live, Use: "Expires",
			Doc: "How long the user may reply to a request."}),
	},
}

// highTimeout returns the warning about a long authentication timeout.
func highTimeout(v *grammar.Value, d time.Duration) string {
	return fmt.Sprintf("timeout of %v (%f seconds) is high, consider keeping it under 60 seconds", v, d.Seconds())
}

func contains(list []string, s string) bool { return slices.Contains(list, s) }
