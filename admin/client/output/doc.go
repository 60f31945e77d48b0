// Package output prints brokerctl's lists and objects: as tables for people, and as JSON, YAML, CSV
// or tab-separated lines for programs.
//
// [Columns] describes the fields of a type once for all formats. [Item] prints one object. A [List]
// writes rows as they arrive, so its memory is bounded; a table buffers only its first rows, to
// choose the column widths. A List is not safe for concurrent use.
//
// Names and message bodies come from the broker's clients and cannot be trusted. Control characters
// in them are escaped before they reach a terminal.
package output
