// Package pcre compiles the regular expressions of policies and permissions, which have the
// syntax of PCRE, as in RabbitMQ.
//
// Package regexp matches in linear time, so it decides whatever it can: the expressions that it
// accepts as they are, and those that can be rewritten for it, such as ^(?!amq\.).*. For all others
// it first rules out the names that cannot match. Only the remaining names reach regexp2, which
// backtracks under a time limit. regexp2 has the syntax of .NET, so it gets a translation.
//
// A name that reaches the time limit does not match, like one that reaches PCRE's match limit. That
// is logged and has no effect on any other name.
//
// Compile accepts any size, because of stored expressions. New ones must pass [CheckCost] first.
package pcre
