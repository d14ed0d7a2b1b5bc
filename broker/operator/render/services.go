package render

import (
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// HeadlessService gives each pod a name, ready or not, because the nodes must reach each other to become ready.
func (r *Renderer) HeadlessService() *corev1.Service {
	return headless(r.service(r.names.HeadlessService(), r.names.NodeSelector(),
		servicePort("internal", PortInternal), servicePort("controller", PortController), servicePort("http", PortHTTP),
		servicePort("reserved", PortReserved)))
}

// ClientServices may be created only after MarkFormed (O6). The brokers must include those that are being emptied.
func (r *Renderer) ClientServices(brokers []Node) []*corev1.Service {
	bootstrap := r.service(r.names.BootstrapService(), r.brokerSelector(), servicePort("internal", PortInternal))
	if r.spec.SchemaRegistry.Enabled {
		bootstrap.Spec.Ports = append(bootstrap.Spec.Ports, servicePort("registry", PortRegistry))
	}
	services := []*corev1.Service{
		bootstrap,
		headless(r.service(r.names.BrokersService(), r.brokerSelector(), servicePort("internal", PortInternal))),
	}
	if !r.spec.External.Enabled {
		return services
	}
	services = append(services, r.externalService(r.names.ExternalService(), "bootstrap", r.spec.External.NodePort))
	for _, broker := range brokers {
		id := fmt.Sprint(broker.ID)
		service := r.externalService(r.names.ExternalService()+"-"+id, id, r.nodePort(broker.ID))
		service.Spec.Selector[appsv1.StatefulSetPodNameLabel] = r.names.Pod(broker.Pool, broker.ID)
		services = append(services, service)
	}
	return services
}

func (r *Renderer) externalService(name, id string, nodePort int32) *corev1.Service {
	external := r.spec.External
	service := r.service(name, r.brokerSelector(), servicePort("external", external.Port))
	service.Spec.Type = external.Type
	service.Spec.ExternalTrafficPolicy = external.ExternalTrafficPolicy
	// A broker that is catching up on some partitions may already lead others, and that can hold for all brokers.
	service.Spec.PublishNotReadyAddresses = true
	if r.usesNodePorts() {
		service.Spec.Ports[0].NodePort = nodePort
	} else {
		service.Spec.LoadBalancerSourceRanges = slices.Clone(external.SourceRanges)
	}
	for key, value := range external.Annotations {
		metav1.SetMetaDataAnnotation(&service.ObjectMeta, key, withID(value, id))
	}
	return service
}

func (r *Renderer) service(name string, selector map[string]string, ports ...corev1.ServicePort) *corev1.Service {
	return &corev1.Service{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Service"},
		ObjectMeta: r.owned(name),
		Spec:       corev1.ServiceSpec{Type: corev1.ServiceTypeClusterIP, Selector: selector, Ports: ports},
	}
}

func headless(service *corev1.Service) *corev1.Service {
	service.Spec.ClusterIP, service.Spec.PublishNotReadyAddresses = corev1.ClusterIPNone, true
	return service
}

// The target is a name, so during a roll a pod that lacks the port yet gets no connections.
func servicePort(name string, port int32) corev1.ServicePort {
	return corev1.ServicePort{Name: name, Port: port, TargetPort: intstr.FromString(name), Protocol: corev1.ProtocolTCP}
}

func (r *Renderer) brokerSelector() map[string]string {
	return with(r.names.NodeSelector(), LabelBroker, "true")
}

func (r *Renderer) usesNodePorts() bool { return r.spec.External.Type == corev1.ServiceTypeNodePort }

func (r *Renderer) nodePort(id int32) int32 { return r.spec.External.NodePort + 1 + id }

func withID(text, id string) string { return strings.ReplaceAll(text, "{id}", id) }
