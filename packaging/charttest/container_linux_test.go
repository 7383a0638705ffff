package charttest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// containerVariable is set in a process that becomes a container. It holds a sandbox as JSON.
const containerVariable = "TEST_CHART_CONTAINER"

// sandbox is what a container's process sees.
type sandbox struct {
	Network, Root string
	ReadOnly      bool
	Mounts        []mount
	User, Group   int
	Groups        []int
	Args, Env     []string
}

type mount struct {
	From, To string
	ReadOnly bool
}

// program returns the entry point of an image: its path on this machine and in the container. The
// tag "released" is the binary that HOLDFAST_RELEASED names.
func program(image string) (from, to string, err error) {
	switch image {
	case "holdfast:latest", "registry.example/holdfast:1", "registry.example/holdfast:2":
		return filepath.Join(work, "holdfast"), "/usr/bin/holdfast", nil
	case "registry.example/holdfast:released":
		return os.Getenv("HOLDFAST_RELEASED"), "/usr/bin/holdfast", nil
	case "registry.example/kms:1":
		from, err = os.Executable()
		return from, "/usr/bin/kms", err
	}
	return "", "", fmt.Errorf("there is no image %s", image)
}

// command returns the process of a container with the given arguments. As a kubelet does, it reads
// the variables anew for each start, and replaces $(NAME) in the arguments.
func (p *pod) command(c corev1.Container, args []string) (*exec.Cmd, error) {
	from, to, err := program(c.Image)
	if err != nil {
		return nil, err
	}
	variables, err := p.variables(c)
	if err != nil {
		return nil, err
	}
	security := p.Spec.SecurityContext
	s := sandbox{
		Network: p.network, Root: filepath.Join(p.dir, "root-"+c.Name), Args: []string{to},
		User: int(*security.RunAsUser), Group: int(*security.RunAsGroup), Groups: []int{int(*security.FSGroup)},
		ReadOnly: c.SecurityContext != nil && c.SecurityContext.ReadOnlyRootFilesystem != nil && *c.SecurityContext.ReadOnlyRootFilesystem,
		Mounts:   []mount{{from, to, true}, {p.node.etc(), "/etc", true}, {"/dev/null", "/dev/null", false}, {"/proc", "/proc", false}},
	}
	for _, libraries := range []string{"/lib", "/lib64", "/usr/lib"} { // the tests' binaries are not static
		if _, err := os.Stat(libraries); err == nil {
			s.Mounts = append(s.Mounts, mount{libraries, libraries, true})
		}
	}
	for _, m := range c.VolumeMounts {
		s.Mounts = append(s.Mounts, mount{p.volumes[m.Name], m.MountPath, m.ReadOnly})
	}
	var references []string
	for name, value := range variables {
		s.Env = append(s.Env, name+"="+value)
		references = append(references, "$("+name+")", value)
	}
	for _, a := range args {
		s.Args = append(s.Args, strings.NewReplacer(references...).Replace(a))
	}
	text, err := json.Marshal(s)
	command := exec.Command("/proc/self/exe")
	command.Env = []string{containerVariable + "=" + string(text)}
	command.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNS}
	return command, err
}

func (p *pod) variables(c corev1.Container) (map[string]string, error) {
	variables := map[string]string{"PATH": "/usr/bin", "HOSTNAME": p.Name}
	for _, source := range c.EnvFrom {
		secret, err := p.node.api.Secrets(p.Namespace).Get(background, source.SecretRef.Name, metav1.GetOptions{})
		if err != nil {
			return nil, err
		}
		for name, value := range secret.Data {
			variables[name] = string(value)
		}
	}
	for _, v := range c.Env {
		switch from := v.ValueFrom; {
		case from == nil:
			variables[v.Name] = v.Value
		case from.FieldRef != nil && from.FieldRef.FieldPath == "metadata.name":
			variables[v.Name] = p.Name
		case from.FieldRef != nil && from.FieldRef.FieldPath == "metadata.namespace":
			variables[v.Name] = p.Namespace
		case from.ConfigMapKeyRef != nil:
			m, err := p.node.api.ConfigMaps(p.Namespace).Get(background, from.ConfigMapKeyRef.Name, metav1.GetOptions{})
			if err != nil {
				return nil, err
			}
			variables[v.Name] = m.Data[from.ConfigMapKeyRef.Key]
		case from.SecretKeyRef != nil:
			secret, err := p.node.api.Secrets(p.Namespace).Get(background, from.SecretKeyRef.Name, metav1.GetOptions{})
			if err != nil {
				return nil, err
			}
			variables[v.Name] = string(secret.Data[from.SecretKeyRef.Key])
		default:
			return nil, fmt.Errorf("the stand-in does not know the source of %s", v.Name)
		}
	}
	return variables, nil
}

// enterContainer replaces this process by the program of its sandbox. It returns only with an error.
func enterContainer() error {
	var s sandbox
	if err := json.Unmarshal([]byte(os.Getenv(containerVariable)), &s); err != nil {
		return err
	}
	runtime.LockOSThread() // the network is that of the thread
	network, err := os.Open("/run/netns/" + s.Network)
	if err != nil {
		return err
	}
	if err := errors.Join(unix.Setns(int(network.Fd()), unix.CLONE_NEWNET), os.MkdirAll(s.Root+"/tmp", 0o755), os.Chmod(s.Root+"/tmp", os.ModeSticky|0o777),
		unix.Mount(s.Root, s.Root, "", unix.MS_BIND, "")); err != nil {
		return err
	}
	const readOnly = unix.MS_BIND | unix.MS_REMOUNT | unix.MS_RDONLY
	for _, m := range s.Mounts {
		to := filepath.Join(s.Root, m.To)
		info, err := os.Stat(m.From)
		if err != nil {
			return err
		}
		if info.IsDir() {
			err = os.MkdirAll(to, 0o755)
		} else {
			err = errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to, nil, 0o644))
		}
		if err = errors.Join(err, unix.Mount(m.From, to, "", unix.MS_BIND, "")); err == nil && m.ReadOnly {
			err = unix.Mount("", to, "", readOnly, "")
		}
		if err != nil {
			return fmt.Errorf("mount %s: %w", m.To, err)
		}
	}
	if s.ReadOnly {
		err = unix.Mount("", s.Root, "", readOnly, "")
	}
	if err := errors.Join(err, unix.Chroot(s.Root), os.Chdir("/"), syscall.Setgroups(s.Groups), syscall.Setgid(s.Group), syscall.Setuid(s.User)); err != nil {
		return err
	}
	return syscall.Exec(s.Args[0], s.Args, s.Env)
}
