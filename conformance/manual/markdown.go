package manual

import (
	"regexp"
	"slices"
	"strings"
)

// A piece is a command or a file of a page.
type piece struct {
	text  string
	file  string // the name of a file; empty for a command
	line  int    // in the page, from 1
	block int    // pieces of one block have the same number
	used  bool
}

var (
	fileLine = regexp.MustCompile(`^(?:#|//|<!--) ([\w./-]+\.\w+)(?: -->)?$`)
	listItem = regexp.MustCompile(`^ *(?:[*-]|\d+\.) +`)
	hereLine = regexp.MustCompile(`<<-?\s*['"]?(\w+)`)
)

// parse returns the pieces of a Markdown text. If there are headings, it returns only the pieces of those sections,
// without their subsections.
func parse(text string, headings []string) (pieces []*piece) {
	lines := strings.Split(strings.ReplaceAll(text, "\r\n", "\n"), "\n")
	wanted := len(headings) == 0
	margin := 0 // the column of the text of the current list item
	for i := 0; i < len(lines); i++ {
		line := lines[i]
		first, end := i, i
		switch {
		case isBlank(line):
			continue
		case indentation(line) >= margin+4 && (i == 0 || isBlank(lines[i-1])):
			for end < len(lines) && (isBlank(lines[end]) || indentation(lines[end]) >= margin+4) {
				end++
			}
			i = end - 1
		case isFence(line):
			first = i + 1
			for end = first; end < len(lines) && !isFence(lines[end]); end++ {
			}
			i = end
		case strings.HasPrefix(line, "#"):
			wanted = len(headings) == 0 || slices.Contains(headings, strings.TrimLeft(line, "# "))
			margin = 0
		case listItem.MatchString(line):
			margin = len(listItem.FindString(line))
		case indentation(line) == 0:
			margin = 0
		}
		if wanted && first < end {
			pieces = append(pieces, split(lines[first:end], first+1)...)
		}
	}
	return pieces
}

// split returns the pieces of a block that begins at the line with the given number.
func split(block []string, number int) (pieces []*piece) {
	prefix := block[0][:indentation(block[0])]
	lines := make([]string, len(block))
	for i, line := range block {
		lines[i] = strings.TrimPrefix(line, prefix)
	}
	if name := fileLine.FindStringSubmatch(lines[0]); name != nil {
		text := strings.TrimSpace(strings.Join(lines, "\n")) + "\n"
		return []*piece{{text: text, file: name[1], line: number, block: number}}
	}
	for i := 0; i < len(lines); i++ {
		if isBlank(lines[i]) || strings.HasPrefix(lines[i], "#") {
			continue
		}
		first := i
		for i+1 < len(lines) && (strings.HasSuffix(lines[i], `\`) || strings.HasSuffix(lines[i], "|")) {
			i++
		}
		if here := hereLine.FindStringSubmatch(strings.Join(lines[first:i+1], "\n")); here != nil {
			for i+1 < len(lines) && lines[i] != here[1] {
				i++
			}
		}
		pieces = append(pieces, &piece{text: strings.Join(lines[first:i+1], "\n"), line: number + first, block: number})
	}
	return pieces
}

func isBlank(line string) bool    { return strings.TrimSpace(line) == "" }
func isFence(line string) bool    { return strings.HasPrefix(strings.TrimSpace(line), "```") }
func indentation(line string) int { return len(line) - len(strings.TrimLeft(line, " ")) }
