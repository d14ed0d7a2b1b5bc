package v1alpha1

// ConfigValue is the value of a key of a broker or a topic. It has one line.
// +kubebuilder:validation:MaxLength=4096
// +kubebuilder:validation:XValidation:rule=`!self.matches('[[:cntrl:]]')`,message="A value of config must be one line without control characters."
type ConfigValue string

// Config holds the keys of a broker or a topic.
// +kubebuilder:validation:MaxProperties=256
// +kubebuilder:validation:XValidation:rule=`!self.exists(k, !k.matches('^[a-z0-9][a-z0-9._-]{0,248}$'))`,messageExpression=`'The key %s of config must have at most 249 lower-case letters, digits, dots, dashes and underscores.'.format([self.filter(k, !k.matches('^[a-z0-9][a-z0-9._-]{0,248}$'))[0]])`
type Config map[string]ConfigValue

// Strings returns a copy with plain strings. It is never nil.
func (c Config) Strings() map[string]string {
	plain := make(map[string]string, len(c))
	for key, value := range c {
		plain[key] = string(value)
	}
	return plain
}
