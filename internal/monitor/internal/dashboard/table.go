package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"peregrine/internal/monitor/internal/sample"
)

// Limits of a request for a table.
const (
	rowsDefault = 50
	rowsMax     = 500
	wordsMax    = 8 // of a filter
)

// answerer is a table of any type of rows.
type answerer interface {
	answer(ctx context.Context, s *sample.Sampler, parameters url.Values) (*page, error)
}

// table describes rows of type T. It answers these parameters:
//
//	q       words; each must be part of a text of the row, in any case
//	is.KEY  the whole text or the number of the column KEY
//	sort    the key of a column; with a minus sign before it, the largest come first
//	offset, limit
type table[T any] struct {
	rows    func(ctx context.Context, s *sample.Sampler, parameters url.Values) ([]T, error)
	columns []column[T]
}

// column has either text or number.
type column[T any] struct {
	key    string
	text   func(*T) string
	number func(*T) float64
}

func text[T any](key string, value func(*T) string) column[T] {
	return column[T]{key: key, text: value}
}

func number[T any, N ~int | ~int32 | ~int64 | ~uint64 | ~float32 | ~float64](key string, value func(*T) N) column[T] {
	return column[T]{key: key, number: func(row *T) float64 { return float64(value(row)) }}
}

// equals returns the function that selects the rows with a value in this column.
func (c *column[T]) equals(value string) func(*T) bool {
	if c.text != nil {
		return func(row *T) bool { return c.text(row) == value }
	}
	n, err := strconv.ParseFloat(value, 64)
	return func(row *T) bool { return err == nil && c.number(row) == n }
}

// page is a part of a table.
type page struct {
	Total   int              `json:"total"`   // rows without the filter
	Matched int              `json:"matched"` // rows with the filter
	Offset  int              `json:"offset"`  // less than requested if the table has become shorter
	Rows    []map[string]any `json:"rows"`
	LeftOut int              `json:"left_out,omitempty"` // further rows, which neither the filter nor the order reaches
	Missing bool             `json:"missing,omitempty"`  // the parameters name something that this server does not have
}

func (t *table[T]) answer(ctx context.Context, s *sample.Sampler, parameters url.Values) (*page, error) {
	offset, limit, err := window(parameters)
	if err != nil {
		return nil, err
	}
	matches, err := t.filter(parameters)
	if err != nil {
		return nil, err
	}
	key, descending := strings.CutPrefix(parameters.Get("sort"), "-")
	by := t.column(cmp.Or(key, t.columns[0].key))
	if by == nil {
		return nil, fmt.Errorf("the table has no column %q", sample.Text(key))
	}
	rows, err := t.rows(ctx, s, parameters)
	if err != nil {
		return nil, err
	}
	order := sorted(rows, matches, by, descending)
	if offset >= len(order) {
		offset = max(len(order)-1, 0) / limit * limit
	}
	p := &page{Total: len(rows), Matched: len(order), Offset: offset, Rows: []map[string]any{}}
	for _, r := range order[offset:min(offset+limit, len(order))] {
		p.Rows = append(p.Rows, t.cells(&rows[r.index]))
	}
	return p, nil
}

// pageOf answers the parameters with rows that the caller has collected.
func pageOf[T any](ctx context.Context, rows []T, columns []column[T], parameters url.Values) (*page, error) {
	t := table[T]{func(context.Context, *sample.Sampler, url.Values) ([]T, error) { return rows, nil }, columns}
	return t.answer(ctx, nil, parameters)
}

// window reads offset and limit.
func window(parameters url.Values) (offset, limit int, err error) {
	if offset, err = strconv.Atoi(cmp.Or(parameters.Get("offset"), "0")); err != nil || offset < 0 {
		return 0, 0, fmt.Errorf("offset must be a number from 0 on")
	}
	if limit, err = strconv.Atoi(cmp.Or(parameters.Get("limit"), strconv.Itoa(rowsDefault))); err != nil || limit < 1 || limit > rowsMax {
		return 0, 0, fmt.Errorf("limit must be a number from 1 to %d", rowsMax)
	}
	return offset, limit, nil
}

func (t *table[T]) column(key string) *column[T] {
	if i := slices.IndexFunc(t.columns, func(c column[T]) bool { return c.key == key }); i >= 0 {
		return &t.columns[i]
	}
	return nil
}

// filter returns the function that selects the rows which the parameters ask for.
func (t *table[T]) filter(parameters url.Values) (func(*T) bool, error) {
	var conditions []func(*T) bool
	for name := range parameters {
		if key, exact := strings.CutPrefix(name, "is."); exact {
			c := t.column(key)
			want := parameters.Get(name)
			if c == nil {
				return nil, fmt.Errorf("the table has no column %q", sample.Text(key))
			}
			conditions = append(conditions, c.equals(want))
		}
	}
	words := strings.Fields(strings.ToLower(parameters.Get("q")))
	if len(words) > wordsMax {
		return nil, fmt.Errorf("a filter may have %d words at most", wordsMax)
	}
	for _, word := range words {
		conditions = append(conditions, func(row *T) bool {
			return slices.ContainsFunc(t.columns, func(c column[T]) bool {
				return c.text != nil && strings.Contains(strings.ToLower(sample.Text(c.text(row))), word)
			})
		})
	}
	return func(row *T) bool {
		return !slices.ContainsFunc(conditions, func(holds func(*T) bool) bool { return !holds(row) })
	}, nil
}

// ranked is a row with the value by which it is sorted.
type ranked struct {
	text   string
	number float64
	index  int
}

// sorted returns the rows that match. Rows with equal values keep their order.
func sorted[T any](rows []T, matches func(*T) bool, by *column[T], descending bool) []ranked {
	order := make([]ranked, 0, len(rows))
	for i := range rows {
		switch {
		case !matches(&rows[i]):
		case by.text != nil:
			order = append(order, ranked{text: by.text(&rows[i]), index: i})
		default:
			order = append(order, ranked{number: by.number(&rows[i]), index: i})
		}
	}
	slices.SortFunc(order, func(a, b ranked) int {
		c := cmp.Compare(a.number, b.number)
		if by.text != nil {
			c = strings.Compare(a.text, b.text)
		}
		if descending {
			c = -c
		}
		return cmp.Or(c, a.index-b.index)
	})
	return order
}

func (t *table[T]) cells(row *T) map[string]any {
	cells := make(map[string]any, len(t.columns))
	for _, c := range t.columns {
		if c.text != nil {
			cells[c.key] = sample.Text(c.text(row))
		} else {
			cells[c.key] = c.number(row)
		}
	}
	return cells
}
