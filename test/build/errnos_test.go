package build

import (
	"go/ast"
	"go/parser"
	"go/types"
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

var (
	errnoName = regexp.MustCompile(`^syscall\.E[A-Z]+$`)
	// plainErrnos need no translation. Go gives the first two the numbers of Windows, and the third
	// is the answer to direct I/O, which only Linux has.
	plainErrnos = []string{"syscall.ENOENT", "syscall.ENOTDIR", "syscall.EINVAL"}
)

// compared returns the expressions that n compares with an error, or lists for that.
func compared(n ast.Node) []ast.Expr {
	switch n := n.(type) {
	case *ast.CallExpr:
		if types.ExprString(n.Fun) == "errors.Is" {
			return n.Args
		}
	case *ast.CompositeLit:
		if list, ok := n.Type.(*ast.ArrayType); ok && lastName(list.Elt) == "error" {
			return n.Elts
		}
	case *ast.BinaryExpr:
		return []ast.Expr{n.X, n.Y}
	case *ast.CaseClause:
		return n.List
	}
	return nil
}

func TestErrorNumbersArePortable(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	exempt := regexp.MustCompile(`^test/|_(linux|unix)\.go$`)
	eachSource(t, os.DirFS("../.."), parser.SkipObjectResolution, func(name string, file *ast.File) {
		if exempt.MatchString(name) {
			return
		}
		for n := range ast.Preorder(file) {
			for _, e := range compared(n) {
				if text := types.ExprString(e); errnoName.MatchString(text) && !slices.Contains(plainErrnos, text) {
					t.Errorf("%s compares with %s, which Windows never returns; use syserr.Is", name, text)
				}
			}
		}
	})
}
