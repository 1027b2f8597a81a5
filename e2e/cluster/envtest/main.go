// Command envtest does what an operator's test suite does: it starts controller-runtime's envtest, installs a CRD, and has a
// controller reconcile objects. The TEST_ASSET_* variables name the binaries.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	apiextensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	widgets  = 50
	patience = 2 * time.Minute
)

var crd = &apiextensions.CustomResourceDefinition{
	ObjectMeta: metav1.ObjectMeta{Name: "widgets.example.com"},
	Spec: apiextensions.CustomResourceDefinitionSpec{
		Group: "example.com",
		Scope: apiextensions.ClusterScoped,
		Names: apiextensions.CustomResourceDefinitionNames{Kind: "Widget", Plural: "widgets"},
		Versions: []apiextensions.CustomResourceDefinitionVersion{{
			Name: "v1", Served: true, Storage: true,
			Schema: &apiextensions.CustomResourceValidation{OpenAPIV3Schema: &apiextensions.JSONSchemaProps{Type: "object"}},
		}},
	},
}

func widget() *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{"apiVersion": "example.com/v1", "kind": "Widget"}}
}

func main() {
	ctrl.SetLogger(klog.Background())
	environment := envtest.Environment{
		CRDs:                     []*apiextensions.CustomResourceDefinition{crd},
		CRDInstallOptions:        envtest.CRDInstallOptions{MaxTime: patience},
		UseExistingCluster:       new(false),
		ControlPlane:             envtest.ControlPlane{Etcd: &envtest.Etcd{Err: os.Stderr}},
		ControlPlaneStartTimeout: patience,
		ControlPlaneStopTimeout:  patience,
	}
	config, err := environment.Start()
	if err == nil {
		err = exercise(config)
	}
	if err := errors.Join(err, environment.Stop()); err != nil {
		log.Fatal(err)
	}
	fmt.Println(widgets, "objects reconciled and finalized on etcd", environment.ControlPlane.Etcd.Path)
}

// reconciler labels a widget, and holds it by a finalizer until it is deleted.
func reconciler(api client.Client) reconcile.Func {
	return func(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
		object := widget()
		if err := api.Get(ctx, request.NamespacedName, object); err != nil {
			return ctrl.Result{}, client.IgnoreNotFound(err)
		}
		object.SetLabels(map[string]string{"reconciled": "true"})
		object.SetFinalizers(nil)
		if object.GetDeletionTimestamp() == nil {
			object.SetFinalizers([]string{"example.com/hold"})
		}
		return ctrl.Result{}, api.Update(ctx, object)
	}
}

func exercise(config *rest.Config) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	manager, err := ctrl.NewManager(config, ctrl.Options{
		Metrics:        metrics.Options{BindAddress: "0"},
		LeaderElection: true, LeaderElectionID: "widgets", LeaderElectionNamespace: "default",
	})
	if err != nil {
		return err
	}
	if err := ctrl.NewControllerManagedBy(manager).For(widget()).Complete(reconciler(manager.GetClient())); err != nil {
		return err
	}
	stopped := make(chan error)
	go func() { stopped <- manager.Start(ctx) }()
	err = createAndDelete(ctx, manager.GetClient())
	cancel()
	return errors.Join(err, <-stopped)
}

func createAndDelete(ctx context.Context, api client.Client) error {
	awaitReconciled := func(count int) error {
		return wait.PollUntilContextCancel(ctx, 200*time.Millisecond, true, func(ctx context.Context) (bool, error) {
			list := &unstructured.UnstructuredList{Object: widget().Object}
			err := api.List(ctx, list, client.HasLabels{"reconciled"})
			return len(list.Items) == count, err
		})
	}
	for number := range widgets {
		object := widget()
		object.SetName(fmt.Sprint("widget-", number))
		if err := api.Create(ctx, object); err != nil {
			return err
		}
	}
	if err := awaitReconciled(widgets); err != nil {
		return fmt.Errorf("not all are reconciled: %w", err)
	}
	if err := api.DeleteAllOf(ctx, widget()); err != nil {
		return err
	}
	return awaitReconciled(0)
}
