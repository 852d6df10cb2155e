package transform

import (
	"strings"

	"peregrine/sublist"
)

// Accounts holds the names of accounts for functions that are replaced when a
// configuration or a token is read. Such a function is a whole token without
// arguments. sublist.Hash of the account's name replaces it. "" means that the
// function is not available.
type Accounts struct {
	Own        string // {{account-hash()}}
	Exporter   string // {{account-hash-import()}}
	LeafRemote string // {{account-hash-leaf-remote()}}
}

// Fill replaces the functions in subject. Other functions stay as they are.
//
// Errors: *DestinationError with ErrTooManyArgs or ErrNotAvailable.
func (a Accounts) Fill(subject string) (string, error) {
	if !strings.Contains(subject, "{{") {
		return subject, nil
	}
	tokens := strings.Split(subject, ".")
	for i, token := range tokens {
		call := accountFunctions().FindStringSubmatch(token)
		if call == nil {
			continue
		}
		name := a.Own
		switch strings.ToLower(call[1]) {
		case "-import":
			name = a.Exporter
		case "-leaf-remote":
			name = a.LeafRemote
		}
		switch {
		case strings.TrimSpace(call[2]) != "":
			return "", &DestinationError{token, ErrTooManyArgs}
		case name == "":
			return "", &DestinationError{token, ErrNotAvailable}
		}
		tokens[i] = sublist.Hash(name)
	}
	return strings.Join(tokens, "."), nil
}

// FillAll is Fill for several subjects, in place. After an error some may be filled.
func (a Accounts) FillAll(subjects ...*string) error {
	for _, s := range subjects {
		filled, err := a.Fill(*s)
		if err != nil {
			return err
		}
		*s = filled
	}
	return nil
}
