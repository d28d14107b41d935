package main

import (
	"embed"
	"errors"
	"fmt"
	"go/ast"
	"go/constant"
	"go/types"
	"strconv"
	"strings"
	"text/template"
	"time"
)

// templates contains the pages of the reference that are prose with numbers from the code. For example,
// {{value "storage.maxReserve" | size}} becomes "1 GiB".
//
//go:embed templates/*.tmpl
var templates embed.FS

// templatePages returns the filled templates by the names of their pages.
func (t *tree) templatePages() (map[string]string, error) {
	all := template.Must(template.New("").Funcs(template.FuncMap{
		"value": t.sumOfConstants, "size": sizeText, "duration": durationText, "rate": rateText, "mbit": mbitText,
	}).ParseFS(templates, "templates/*.tmpl"))
	pages := map[string]string{}
	var errs []error
	for _, page := range all.Templates() {
		var text strings.Builder
		errs = append(errs, page.Execute(&text, nil))
		pages[strings.TrimSuffix(page.Name(), ".tmpl")] = "<!-- " + generatedBy + " -->\n\n" + text.String()
	}
	return pages, errors.Join(errs...)
}

// sumOfConstants adds up integer constants, which need not be exported.
func (t *tree) sumOfConstants(names ...string) (int64, error) {
	var sum int64
	for _, name := range names {
		value, exact := constant.Int64Val(constant.ToInt(t.constant(name)))
		if !exact {
			return 0, fmt.Errorf("%s is not an integer constant", name)
		}
		sum += value
	}
	return sum, nil
}

// constant returns the value of PACKAGE.CONSTANT, or the initial value of PACKAGE.VARIABLE.FIELD. The value is unknown
// if there is no such constant.
func (t *tree) constant(name string) constant.Value {
	path, name, _ := strings.Cut(name, ".")
	name, field, _ := strings.Cut(name, ".")
	s := t.pkg(path)
	if s == nil {
		return constant.MakeUnknown()
	}
	object := s.Scope().Lookup(name)
	if c, ok := object.(*types.Const); ok {
		return c.Val()
	}
	for _, element := range s.initialElements(object) {
		if pair, ok := element.(*ast.KeyValueExpr); ok && types.ExprString(pair.Key) == field {
			if value := s.Types[pair.Value].Value; value != nil {
				return value
			}
		}
	}
	return constant.MakeUnknown()
}

// initialElements returns the elements of the composite literal that initializes a variable of the package.
func (s *source) initialElements(variable types.Object) []ast.Expr {
	for _, init := range s.InitOrder {
		if literal, ok := init.Rhs.(*ast.CompositeLit); ok && init.Lhs[0] == variable {
			return literal.Elts
		}
	}
	return nil
}

// sizeText uses the largest unit that divides the size, so it never rounds.
func sizeText(bytes int64) string {
	units := []string{"bytes", "KiB", "MiB", "GiB"}
	for len(units) > 1 && bytes%1024 == 0 {
		bytes, units = bytes/1024, units[1:]
	}
	return fmt.Sprintf("%d %s", bytes, units[0])
}

func durationText(nanoseconds int64) string {
	d := time.Duration(nanoseconds)
	for _, unit := range []struct {
		name   string
		length time.Duration
	}{{"day", 24 * time.Hour}, {"hour", time.Hour}, {"minute", time.Minute}, {"second", time.Second}} {
		switch {
		case d == unit.length:
			return "one " + unit.name
		case d%unit.length == 0:
			return fmt.Sprintf("%d %ss", d/unit.length, unit.name)
		}
	}
	return d.String()
}

// rateText describes the rate of events that are an interval apart.
func rateText(interval int64) string {
	if interval < int64(time.Second) {
		return fmt.Sprintf("%d a second", int64(time.Second)/interval)
	}
	return "one every " + strings.TrimPrefix(durationText(interval), "one ")
}

func mbitText(bytesPerSecond int64) string {
	return strconv.FormatFloat(float64(bytesPerSecond)*8/1e6, 'f', -1, 64) + " Mbit/s"
}
