package config

import (
	"errors"
	"strconv"
	"strings"
)

// percent is a whole number of percent, with or without the sign.
func percent(field func(*Config) *int) kind {
	return kind{
		typ:     "percentage",
		allowed: "1% to 100%",
		parse: single(func(c *Config, s string) error {
			n, err := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(s, "%")))
			switch {
			case errors.Is(err, strconv.ErrSyntax):
				return errors.New("not a whole number of percent")
			case err != nil || n < 1 || n > 100:
				return errOutOfRange
			}
			*field(c) = n
			return nil
		}),
		format: func(c *Config) value { return scalar(strconv.Itoa(*field(c)) + "%") },
	}
}
