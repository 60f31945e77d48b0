// Package testawkward is the source of the inputs that random tests would otherwise be too tame to
// draw: names that code may confuse or interpret, sizes next to a limit, and restarts between steps.
//
// A test makes a [Source] from its generator, with [New] or [Rapid], so its seed repeats the draws.
// A kind of name that has broken something belongs in the list here, where every model meets it.
package testawkward
