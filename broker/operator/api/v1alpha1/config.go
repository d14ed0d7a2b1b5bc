package v1alpha1

// ConfigValue is the value of a key of a broker or a topic. It has one line.
// +kubebuilder:validation:MaxLength=4096
type ConfigValue string

// Config holds the keys of a broker or a topic.
// +kubebuilder:validation:MaxProperties=256
type Config map[string]ConfigValue

// Strings returns a copy with plain strings. It is never nil.
func (c Config) Strings() map[string]string {
	plain := make(map[string]string, len(c))
	for key, value := range c {
		plain[key] = string(value)
	}
	return plain
}
