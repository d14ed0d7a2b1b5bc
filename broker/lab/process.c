#include "broker/lab/process.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "broker/lab/directory.h"
#include "broker/os/clock.h"

#define DEATH_MS 5000 /* a process in the kernel may outlast SIGKILL */

static void send_number(int fd, int number)
{
    while (write(fd, &number, sizeof number) < 0 && errno == EINTR)
        continue;
}

static bool receive_number(int fd, int *number)
{
    return TEMP_FAILURE_RETRY(read(fd, number, sizeof *number)) == sizeof *number;
}

static int wait_for(int pid)
{
    int status = 0;

    TEMP_FAILURE_RETRY(waitpid(pid, &status, 0));
    return status;
}

/* Returns as fork() does. `*fd` is each side's end of a pipe. */
static int fork_with_pipe(bool child_writes, int *fd)
{
    int ends[2];

    fflush(stdout);
    if (pipe2(ends, O_CLOEXEC) != 0)
        return -1;

    int pid = fork(), own = (pid == 0) == child_writes;

    close(ends[!own]);
    *fd = ends[own];
    if (pid < 0)
        close(*fd);
    if (pid == 0)
        setsid();
    return pid;
}

static bool is_inherited(const char *variable, const struct process_options *o)
{
    for (const char *const *own = o->variables; *own != NULL; own++)
        if (strncmp(variable, *own, strcspn(*own, "=") + 1) == 0)
            return false;
    return !o->hides_settings ||
           (strncmp(variable, "KAFKA_", 6) != 0 && strncmp(variable, "FLUXMQ_", 7) != 0 &&
            strncmp(variable, "CLUSTER_ID=", 11) != 0);
}

static const char **environment_for(const struct process_options *o)
{
    size_t inherited = 0, count = 0;

    while (environ[inherited] != NULL)
        inherited++;
    while (o->variables[count] != NULL)
        count++;

    const char **all = xcalloc(inherited + count + 1, sizeof *all);

    memcpy(all, o->variables, count * sizeof *all);
    for (size_t i = 0; i < inherited; i++)
        if (is_inherited(environ[i], o))
            all[count++] = environ[i];
    return all;
}

bool process_start(struct process *p, const struct process_options *o, struct errmsg *why)
{
    const char **environment = environment_for(o);
    int parent = getpid(), fd = -1, pid = fork_with_pipe(true, &fd), cause = errno;

    if (pid == 0) {
        if (p->guardian != NULL)
            send_number(p->guardian->pipe, getpid());
        signal(SIGPIPE, SIG_DFL);
        if (prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent &&
            (o->dir == NULL || chdir(o->dir) == 0) && dup2(o->input, STDIN_FILENO) >= 0 &&
            dup2(o->output, STDOUT_FILENO) >= 0 && dup2(o->errors, STDERR_FILENO) >= 0)
            execvpe(o->argv[0], (char *const *)o->argv, (char *const *)environment);
        send_number(fd, errno);
        _exit(EXIT_FAILURE);
    }
    free(environment);
    if (pid > 0) {
        p->pid = pid;
        if (receive_number(fd, &cause))
            process_end(p, 0);
        close(fd);
    }
    if (p->pid == 0)
        errmsg_set(why, "cannot run %.300s: %s", o->argv[0], strerror(cause));
    return p->pid != 0;
}

/* The next name in a folder of /proc that is a positive number. At the end, it closes the folder
 * and returns 0. */
static int next_number(DIR *dir)
{
    if (dir == NULL)
        return 0;
    for (const struct dirent *e; (e = readdir(dir)) != NULL;) {
        int number = (int)strtol(e->d_name, NULL, 10);

        if (number > 0)
            return number;
    }
    closedir(dir);
    return 0;
}

/* In a container without an init process, an orphan stays a zombie for ever. */
static bool is_alive(int pid)
{
    char path[32], text[128] = "";

    snprintf(path, sizeof path, "/proc/%d/stat", pid);

    int fd = open(path, O_RDONLY | O_CLOEXEC);

    if (fd < 0)
        return false;

    const char *name_end = read(fd, text, sizeof text - 1) > 0 ? strrchr(text, ')') : NULL;

    close(fd);
    return name_end != NULL && strncmp(name_end, ") Z", 3) != 0;
}

/* A session can have several groups, because timeout(1) and shells with job control start their
 * own. Each process gets the signal once. Returns whether any of them is alive. */
static bool signal_session(int leader, int signal)
{
    bool is_any_alive = false;

    kill(-leader, signal);

    DIR *all = opendir("/proc");

    for (int pid; (pid = next_number(all)) != 0;)
        if (getsid(pid) == leader && kill(pid, getpgid(pid) == leader ? 0 : signal) == 0)
            is_any_alive |= is_alive(pid);
    return is_any_alive;
}

int process_list(const int *leaders, int leader_count, int *pids, int *indexes, int max)
{
    DIR *all = opendir("/proc");
    int count = 0;

    for (int pid; (pid = next_number(all)) != 0;) {
        int leader = getsid(pid);

        for (int i = 0; i < leader_count && leader > 0 && count < max; i++) {
            if (leaders[i] == leader) {
                pids[count] = pid;
                indexes[count++] = i;
            }
        }
    }
    return count;
}

/* It repeats the signal, because a process may fork during a pass. */
static void kill_session(int leader)
{
    int64_t end_ms = clock_now_ms() + DEATH_MS;

    while (signal_session(leader, SIGKILL) && clock_now_ms() < end_ms)
        clock_sleep_ms(5);
}

void process_signal(const struct process *p, int signal)
{
    if (p->pid > 0)
        signal_session(p->pid, signal);
}

static void kill_and_reap(struct process *p)
{
    kill_session(p->pid);
    if (p->guardian != NULL)
        send_number(p->guardian->pipe, -p->pid);

    int status = wait_for(p->pid);

    p->code = WIFEXITED(status) ? WEXITSTATUS(status) : -1;
    p->signal = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    p->pid = 0;
}

static bool has_ended(int child)
{
    siginfo_t info = {0};

    return waitid(P_PID, (id_t)child, &info, WEXITED | WNOHANG | WNOWAIT) == 0 && info.si_pid != 0;
}

bool process_reap(struct process *p)
{
    if (p->pid == 0 || !has_ended(p->pid))
        return false;
    kill_and_reap(p);
    return true;
}

/* A wrapper script ends at once, while the program that it has started still cleans up. */
bool process_is_over(const struct process *p)
{
    return p->pid == 0 || (has_ended(p->pid) && !signal_session(p->pid, 0));
}

void process_end(struct process *p, int64_t grace_ms)
{
    int64_t end_ms = clock_now_ms() + grace_ms;

    if (p->pid == 0)
        return;
    while (clock_now_ms() < end_ms && !process_is_over(p))
        clock_sleep_ms(5);
    kill_and_reap(p);
}

/* A caller that reads the lab's output to its end must not wait for this process. */
static void leave_terminal(void)
{
    int null = open("/dev/null", O_RDWR | O_CLOEXEC);

    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
        dup2(null, fd);
    close(null);
}

static _Noreturn void guard(int pipe, const char *dir)
{
    int leaders[GUARDIAN_SESSIONS_MAX] = {0};

    signal(SIGINT, SIG_IGN);
    signal(SIGTERM, SIG_IGN);
    prctl(PR_SET_NAME, "lab-guardian");
    leave_terminal();
    /* A session's leader sends its id, and the lab sends the negative id before it reaps it. */
    for (int number; receive_number(pipe, &number);) {
        int *slot = leaders;

        while (slot < leaders + GUARDIAN_SESSIONS_MAX - 1 && *slot != MAX(-number, 0))
            slot++;
        *slot = MAX(number, 0);
    }
    for (int i = 0; i < GUARDIAN_SESSIONS_MAX; i++)
        if (leaders[i] > 0)
            kill_session(leaders[i]);
    /* A node that is dying may still create a file. */
    for (int i = 0; i < 100 && !directory_remove(dir); i++)
        clock_sleep_ms(50);
    _exit(EXIT_SUCCESS);
}

bool guardian_start(struct guardian *g, const char *dir, struct errmsg *why)
{
    g->pid = fork_with_pipe(false, &g->pipe);
    if (g->pid == 0)
        guard(g->pipe, dir);
    if (g->pid < 0)
        errmsg_set(why, "cannot start a process: %s", strerror(errno));
    return g->pid > 0;
}

void guardian_stop(struct guardian *g)
{
    if (g->pid <= 0)
        return;
    close(g->pipe);
    wait_for(g->pid);
    g->pid = 0;
}

/* A test runner may wait for the end of a pipe that it has passed on as a further descriptor. The
 * lab's own descriptors all have FD_CLOEXEC. */
static void close_inherited(void)
{
    DIR *all = opendir("/proc/self/fd");

    for (int fd; (fd = next_number(all)) != 0;)
        if (fd > STDERR_FILENO && fcntl(fd, F_GETFD) == 0)
            close(fd);
}

int process_detach(int *ready)
{
    int pid = fork_with_pipe(true, ready), code = EXIT_FAILURE;

    if (pid == 0) {
        close_inherited();
        return -1;
    }
    if (pid < 0) {
        perror("fluxmq lab: cannot start a process");
        return code;
    }
    if (!receive_number(*ready, &code)) {
        int status = wait_for(pid);

        code = WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_FAILURE;
    }
    close(*ready);
    return code;
}

void process_detached(int ready)
{
    leave_terminal();
    /* If the parent has been interrupted, its user does not know of this lab. */
    if (write(ready, &(int){0}, sizeof(int)) < 0)
        raise(SIGTERM);
    close(ready);
}
