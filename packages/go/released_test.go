// Checks that every declaration of a released version remains as it was.

package highwater

import (
	"cmp"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var writeAPI = flag.String("write-api", "", "write the exported declarations to this file, to pin a release")

func TestReleasedDeclarationsRemain(t *testing.T) {
	current := slices.Concat(declarations(t, "."), declarations(t, "action"))
	slices.Sort(current)
	if *writeAPI != "" {
		must(t, os.WriteFile(*writeAPI, []byte(strings.Join(current, "\n")+"\n"), 0o644))
	}
	released := cmp.Or(os.Getenv("HIGHWATER_RELEASED"), "../../testdata/released")
	for _, release := range []string{"98c5ad4c", "56e54265", "4f2d64c7"} {
		data, err := os.ReadFile(filepath.Join(released, release, "packages/go.txt"))
		must(t, err)
		for line := range strings.Lines(string(data)) {
			if !slices.Contains(current, strings.TrimSpace(line)) {
				t.Errorf("removed or changed: %s", line)
			}
		}
	}
}

// declarations returns a line for each exported function, method, type, field and constant.
func declarations(t *testing.T, directory string) (lines []string) {
	paths, err := filepath.Glob(filepath.Join(directory, "*.go"))
	must(t, err)
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		must(t, err)
		if strings.HasSuffix(path, "_test.go") || !ast.FileExports(file) {
			continue
		}
		add := func(words ...string) {
			lines = append(lines, file.Name.Name+": "+strings.Join(strings.Fields(strings.Join(words, " ")), " "))
		}
		ast.Inspect(file, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.FuncDecl:
				if node.Recv != nil && !ast.IsExported(strings.Trim(typeList(node.Recv), "(*)")) {
					return false
				}
				add("func", typeList(node.Recv), node.Name.Name, typeList(node.Type.TypeParams),
					typeList(node.Type.Params), typeList(node.Type.Results))
				return false
			case *ast.ValueSpec:
				for i, name := range node.Names {
					words := []string{"value", name.Name}
					if node.Type != nil {
						words = append(words, types.ExprString(node.Type))
					}
					if i < len(node.Values) {
						words = append(words, "=", types.ExprString(node.Values[i]))
					}
					add(words...)
				}
			case *ast.TypeSpec:
				if node.Assign.IsValid() {
					add("type", node.Name.Name, "=", types.ExprString(node.Type))
				} else {
					describeType(add, node.Name.Name, node.Type)
				}
			}
			return true
		})
	}
	return lines
}

// describeType gives each field a line, so that a struct can gain fields. An interface cannot grow.
func describeType(add func(...string), name string, definition ast.Expr) {
	structure, ok := definition.(*ast.StructType)
	if !ok {
		add("type", name, types.ExprString(definition))
		return
	}
	add("type", name, "struct")
	for _, field := range structure.Fields.List {
		for _, each := range field.Names {
			describeType(add, name+"."+each.Name, field.Type)
			if field.Tag != nil {
				add("tag", name+"."+each.Name, field.Tag.Value)
			}
		}
	}
}

// typeList omits the names of parameters, which callers do not depend on.
func typeList(list *ast.FieldList) string {
	if list == nil {
		return ""
	}
	var names []string
	for _, field := range list.List {
		names = append(names, slices.Repeat([]string{types.ExprString(field.Type)}, max(len(field.Names), 1))...)
	}
	return "(" + strings.Join(names, ", ") + ")"
}
