package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var (
	routeText      = regexp.MustCompile(`^(?:(\S+) -> )?(\S+): (.+?)(?:\. (.+?))?\.?$`)
	queryParameter = regexp.MustCompile(`^([a-z_-]+)(?:=(\S+))?: (.+)$`)
	pathParameter  = regexp.MustCompile(`\{(\w+)\}`)
	notInName      = regexp.MustCompile(`[^a-z0-9]+`)
)

// operation parses the row's description.
func (r routeRow) operation(schemas *schemas) (object, error) {
	parts := strings.Split(r.does, " ?")
	m := routeText.FindStringSubmatch(parts[0])
	if m == nil {
		return nil, fmt.Errorf(`got description %q, want "Request -> Response: Summary. Details."`, r.does)
	}
	request, response, summary, details := m[1], m[2], m[3], m[4]
	if details != "" {
		details += ". "
	}
	content, err := responseContent(schemas, response)
	if err != nil {
		return nil, err
	}
	operation := object{
		"operationId":     strings.Trim(notInName.ReplaceAllString(strings.ToLower(r.pattern), "-"), "-"),
		"summary":         summary,
		"description":     details + "Required role: " + r.role + ".",
		"x-required-role": r.role,
		"tags":            []string{r.tag()},
		"responses": object{
			"200":     object{"description": "The request succeeded.", "content": content},
			"default": object{"$ref": "#/components/responses/Failure"},
		},
	}
	if request != "" {
		schema, err := schemas.named(request)
		if err != nil {
			return nil, err
		}
		operation["requestBody"] = object{"content": jsonContent(schema)}
	}
	query := parts[1:]
	if strings.HasPrefix(r.pattern, "GET ") && schemas.hasField(response, "as_of") {
		query = append(query, "wait=DURATION: Wait up to this long for a final result.",
			"since=AS_OF: With wait, also return when as_of differs from this value.")
	}
	parameters, err := r.parameters(query)
	if len(parameters) > 0 {
		operation["parameters"] = parameters
	}
	return operation, err
}

// tag groups the operations by the first element of their path.
func (r routeRow) tag() string {
	_, path, _ := strings.Cut(r.pattern, " /")
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "v1/"), "/")
	switch {
	case first == "agent" || strings.Contains(r.does, "(internal)"):
		return "internal"
	case slices.Contains([]string{"guests", "protections", "nodes", "scale-groups", "users", "events"}, first):
		return first
	}
	return "cluster"
}

func (r routeRow) parameters(query []string) (list []object, err error) {
	for _, m := range pathParameter.FindAllStringSubmatch(r.pattern, -1) {
		list = append(list, object{"name": m[1], "in": "path", "required": true, "schema": object{"type": "string"}})
	}
	for _, text := range query {
		m := queryParameter.FindStringSubmatch(text)
		if m == nil {
			return nil, fmt.Errorf(`got parameter %q, want "?name=VALUE: Meaning."`, "?"+text)
		}
		schema, meaning := object{"type": "string"}, m[3]
		switch m[2] {
		case "":
			meaning += " The parameter takes effect whenever it is present, whatever its value."
		case "N", "INDEX":
			schema = object{"type": "integer", "minimum": 0}
		case "DURATION":
			schema["examples"] = []string{"30s"}
		}
		list = append(list, object{"name": m[1], "in": "query", "description": meaning, "schema": schema})
	}
	return list, nil
}

func responseContent(schemas *schemas, response string) (object, error) {
	switch response {
	case "text":
		return object{"text/plain": object{"schema": object{"type": "string"}}}, nil
	case "octets":
		return object{"application/octet-stream": object{}}, nil
	case "nothing", "object":
		return jsonContent(object{"type": "object"}), nil
	}
	schema, err := schemas.named(response)
	return jsonContent(schema), err
}

func jsonContent(schema object) object { return object{"application/json": object{"schema": schema}} }
