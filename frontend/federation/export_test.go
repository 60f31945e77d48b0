package federation

// RepeatInterval may be changed only by a test that is not parallel.
var RepeatInterval = &repeatInterval
