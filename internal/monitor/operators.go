package monitor

import (
	"encoding/json"
	"fmt"
	"time"
)

// operatorsTrouble returns a text if there are operators and none of their tokens is valid now. It names the operator
// that has expired last, or else the one that becomes valid first.
func operatorsTrouble(claims []any, now time.Time) string {
	type validity struct {
		Sub      string
		Exp, Nbf int64
	}
	var expired, early validity
	for _, c := range claims {
		var v validity
		if text, err := json.Marshal(c); err != nil || json.Unmarshal(text, &v) != nil {
			continue
		}
		switch {
		case v.Exp > 0 && v.Exp <= now.Unix():
			if v.Exp > expired.Exp {
				expired = v
			}
		case v.Nbf > now.Unix():
			if early.Nbf == 0 || v.Nbf < early.Nbf {
				early = v
			}
		default:
			return ""
		}
	}
	stamp := func(seconds int64) string { return time.Unix(seconds, 0).UTC().Format(time.RFC3339) }
	switch {
	case expired.Exp != 0:
		return fmt.Sprintf("trusted operator %q JWT expired at %s", expired.Sub, stamp(expired.Exp))
	case early.Nbf != 0:
		return fmt.Sprintf("trusted operator %q JWT is not valid before %s", early.Sub, stamp(early.Nbf))
	}
	return ""
}
