// Passes configuration in a private file, because other users can see a process's arguments.

package highwater

import (
	"errors"
	"fmt"
	"os"
	"strings"
)

// writeConfigFile writes a properties file that only its owner can read, and returns its path.
func writeConfigFile(config map[string]string) (string, error) {
	var text strings.Builder
	for key, value := range config {
		fmt.Fprintf(&text, "%s=%s\n", escapeProperty(key), escapeProperty(value))
	}
	file, err := os.CreateTemp("", "highwater-*.properties")
	if err != nil {
		return "", err
	}
	_, err = file.WriteString(text.String())
	if err := errors.Join(err, file.Close()); err != nil {
		return "", errors.Join(err, os.Remove(file.Name()))
	}
	return file.Name(), nil
}

// escapeProperty escapes the characters that have a meaning in a properties file.
func escapeProperty(text string) string {
	var escaped strings.Builder
	for _, character := range text {
		if character <= ' ' || strings.ContainsRune(`\=:#!`, character) {
			fmt.Fprintf(&escaped, `\u%04x`, character)
		} else {
			escaped.WriteRune(character)
		}
	}
	return escaped.String()
}
