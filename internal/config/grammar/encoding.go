package grammar

import (
	"encoding/binary"
	"errors"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// byteOrderMark is the rune that editors on Windows put before the text of a
// file. Files joined with such tools have it between their parts, too.
const byteOrderMark = '\uFEFF'

// Errors of Decode.
var (
	errUTF32 = errors.New("the file is in UTF-32, save it as UTF-8")
	errUTF16 = errors.New("the file is in UTF-16 and ends within a character, save it as UTF-8")
)

// Decode returns the content of a file as UTF-8 without a byte order mark. UTF-16 is
// recognised by its mark or, without one, by the zero bytes of its first two
// characters. All other bytes stay as they are.
func Decode(src string) (string, error) {
	switch {
	case strings.HasPrefix(src, "\xff\xfe\x00\x00"), strings.HasPrefix(src, "\x00\x00\xfe\xff"):
		return "", errUTF32
	case strings.HasPrefix(src, "\xff\xfe"):
		return fromUTF16(src[2:], binary.LittleEndian)
	case strings.HasPrefix(src, "\xfe\xff"):
		return fromUTF16(src[2:], binary.BigEndian)
	case len(src) >= 4 && src[0] != 0 && src[1] == 0 && src[2] != 0 && src[3] == 0:
		return fromUTF16(src, binary.LittleEndian)
	case len(src) >= 4 && src[0] == 0 && src[1] != 0 && src[2] == 0 && src[3] != 0:
		return fromUTF16(src, binary.BigEndian)
	}
	return strings.TrimPrefix(src, string(byteOrderMark)), nil
}

func fromUTF16(src string, order binary.ByteOrder) (string, error) {
	if len(src)%2 != 0 {
		return "", errUTF16
	}
	units := make([]uint16, len(src)/2)
	for i := range units {
		units[i] = order.Uint16([]byte(src[2*i : 2*i+2]))
	}
	return string(utf16.Decode(units)), nil
}

// foreignByte returns the offset of the first byte that is not UTF-8, -1 if there
// is none.
func foreignByte(src string) int {
	if utf8.ValidString(src) {
		return -1
	}
	for i, r := range src {
		if _, width := utf8.DecodeRuneInString(src[i:]); r == utf8.RuneError && width == 1 {
			return i
		}
	}
	return -1
}
