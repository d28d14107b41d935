package nbd

import (
	"maps"
	"slices"
	"strings"
)

func (s *exporter) takeOption(option uint32, data []byte) (done bool, err error) {
	switch option {
	case optStructured:
		s.structured = true
	case optList:
		for _, e := range s.exports {
			if err := s.answer(option, replyServer, text(e.Name)); err != nil {
				return false, err
			}
		}
	case optInfo, optGo, optListContext, optMetaContext:
		return s.takeExport(option, data)
	default:
		return false, s.answer(option, replyUnsupported, nil)
	}
	return false, s.answer(option, replyAck, nil)
}

// takeExport handles the options whose data starts with the name of an export.
func (s *exporter) takeExport(option uint32, data []byte) (done bool, err error) {
	name, rest, ok := cutText(data)
	i := slices.IndexFunc(s.exports, func(e Export) bool { return e.Name == name || name == "" })
	switch {
	case !ok:
		return false, s.answer(option, replyInvalid, nil)
	case i < 0:
		return false, s.answer(option, replyUnknown, []byte("there is no such disk"))
	case option == optListContext || option == optMetaContext:
		return false, s.selectContexts(option, s.exports[i], rest)
	}
	s.chosen = &s.exports[i]
	return option == optGo, s.describe(option, s.chosen.Size, readOnlyFlags)
}

func (s *exporter) selectContexts(option uint32, e Export, data []byte) error {
	if len(data) < 4 || !s.structured {
		return s.answer(option, replyInvalid, nil)
	}
	var queries, found []string
	for query, rest, ok := cutText(data[4:]); ok; query, rest, ok = cutText(rest) {
		queries = append(queries, query)
	}

	for _, name := range slices.Sorted(maps.Keys(e.Contexts)) {
		isPrefix := func(query string) bool { return strings.HasPrefix(name, query) }
		listed := len(queries) == 0 || slices.ContainsFunc(queries, isPrefix)
		if slices.Contains(queries, name) || option == optListContext && listed {
			id := be.AppendUint32(nil, uint32(len(found)))
			if err := s.answer(option, replyContext, append(id, name...)); err != nil {
				return err
			}
			found = append(found, name)
		}
	}

	if option == optMetaContext {
		s.contexts = found
	}
	return s.answer(option, replyAck, nil)
}

// cutText splits a length-prefixed string, as written by text, from the start of data.
func cutText(data []byte) (s string, rest []byte, ok bool) {
	if len(data) < 4 || uint64(be.Uint32(data)) > uint64(len(data)-4) {
		return "", nil, false
	}
	end := 4 + be.Uint32(data)
	return string(data[4:end]), data[end:], true
}
