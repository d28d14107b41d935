package main

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// object is a part of the OpenAPI document.
type object = map[string]any

const apiIntro = `Every node serves this API on a unix socket (/run/hamgr/hamgr.sock) and over TLS on port 7400.
A node forwards requests to the leader when necessary, so you can send them to any node.

Remote users authenticate with a client certificate from "hamgr user create". Each operation states the role that it
requires, also in the field x-required-role. An operator can do everything that a viewer or a monitor can. The role
root stands for root on a node and for the nodes themselves, which can call every operation.

A response with an as_of field supports long polling through the wait and since parameters. A node holds at most 256
waiting requests.

Durations in JSON are nanoseconds unless the field's name has a unit. Newer versions can add fields and values.
Operations tagged "internal" are used between nodes.
`

func (l *list) openAPI() (string, error) {
	schemas := newSchemas(l.tree)
	paths := map[string]object{}
	var errs []error
	for _, row := range l.rows {
		operation, err := row.operation(schemas)
		if err != nil {
			errs = append(errs, fmt.Errorf("route %s: %w", row.pattern, err))
			continue
		}
		method, path, _ := strings.Cut(row.pattern, " ")
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path][strings.ToLower(method)] = operation
	}
	failure, err := schemas.named("Error")
	errs = append(errs, err)
	document := struct {
		OpenAPI                 string `yaml:"openapi"`
		Info, Servers, Security any
		Paths, Components       any
	}{
		OpenAPI: "3.1.0",
		Info: object{
			"title": "hamgr API", "version": "v1", "description": apiIntro,
			"license": object{"name": "Apache 2.0", "identifier": "Apache-2.0"},
		},
		Servers:  []object{{"url": "https://{host}:7400", "variables": object{"host": object{"default": "10.0.0.1"}}}},
		Security: []object{{"clientCertificate": []string{}}},
		Paths:    paths,
		Components: object{
			"securitySchemes": object{"clientCertificate": object{"type": "mutualTLS"}},
			"schemas":         schemas.components,
			"responses": object{"Failure": object{
				"description": l.errorCodes(),
				"content":     jsonContent(object{"type": "object", "properties": object{"error": failure}}),
			}},
		},
	}
	var b strings.Builder
	b.WriteString("# " + generatedBy + "\n")
	encoder := yaml.NewEncoder(&b)
	encoder.SetIndent(2)
	errs = append(errs, encoder.Encode(document), encoder.Close())
	return b.String(), errors.Join(errs...)
}

// errorCodes describes the response to a failed request.
func (l *list) errorCodes() string {
	byStatus := map[int][]string{}
	for _, e := range l.programs["hamgr"].Errors {
		byStatus[e.Status] = append(byStatus[e.Status], e.Code)
	}
	text := "The request failed. The error code determines the HTTP status:\n\n"
	for _, status := range slices.Sorted(maps.Keys(byStatus)) {
		text += fmt.Sprintf("- %d: %s\n", status, strings.Join(slices.Sorted(slices.Values(byStatus[status])), ", "))
	}
	return text
}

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
