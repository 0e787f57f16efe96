package link

import (
	"maps"
	"slices"
)

// sectionOrder lists the sections of a module in the order that the binary format prescribes.
var sectionOrder = []byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 12, 10, 11}

// addFunction appends a function to the raw sections and returns its index.
func (m *module) addFunction(signature uint32, code []byte) uint32 {
	m.functions = append(m.functions, function{signature, code})
	m.raw[3] = u32(withOneMore(m.raw[3]), signature)
	m.raw[10] = append(u32(withOneMore(m.raw[10]), uint32(len(code))), code...)
	return uint32(m.functionCount() - 1)
}

// withOneMore returns a copy of a section whose number of entries is one higher.
func withOneMore(section []byte) []byte {
	if section == nil {
		return []byte{1}
	}
	r := &reader{b: section}
	return append(u32(nil, r.u32()+1), section[r.at:]...)
}

// encode returns the module's raw sections with m.exports as its exports. Of the custom sections, it
// keeps the names and the settings.
func (m *module) encode() []byte {
	m.raw[7] = u32(nil, uint32(len(m.exports)))
	for _, name := range slices.Sorted(maps.Keys(m.exports)) {
		m.raw[7] = u32(append(text(m.raw[7], name), m.exports[name].kind), m.exports[name].index)
	}
	out := []byte(header)
	for _, id := range sectionOrder {
		out = appendSection(out, id, m.raw[id])
	}
	if m.names != nil {
		out = appendSection(out, 0, append(text(nil, "name"), m.names...))
	}
	if m.settings != nil {
		out = appendSection(out, 0, append(text(nil, settingsSection), m.settings...))
	}
	return out
}

// appendSection appends a section, unless data is nil.
func appendSection(out []byte, id byte, data []byte) []byte {
	if data == nil {
		return out
	}
	return append(u32(append(out, id), uint32(len(data))), data...)
}
