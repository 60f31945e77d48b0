// Package bodypack leaves out of a link the bodies that it has carried shortly before. A message that
// is routed to many queues thus crosses it once, although each queue sends its own blocks.
//
// A [Finder] locates the bodies that queues share (block.Copied). A [Packer] removes those that are in
// its [Window], and describes what it has done in marks. The receiver has a Window with the same
// limit, which puts the bodies back. The two stay equal because the receiver unpacks everything in the
// order of packing. After an error, both ends must begin with new ones.
//
// Marks are three uvarints for each body:
//
//  1. The number of other bytes since the previous body.
//  2. Its length.
//  3. n if it is left out and is the nth newest of the window, or 0 if it is carried and enters that.
//
// The sender compares all bytes of a body, so neither a hash nor a wrong guess of the Finder can
// change what arrives. Nothing of this is ever stored. No type is safe for concurrent use.
package bodypack
