#include "broker/lab/control.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "broker/lab/directory.h"
#include "broker/os/clock.h"
#include "broker/text/rows.h"
#include "protocol/base/buffer.h"

#define RESPONSE_BYTES_MAX ((size_t)256 << 20)
#define TRANSFER_MS        5000
#define WAIT_MS_MAX        INT32_MAX

bool control_parse(struct str text, int32_t nodes, struct control_request *out, struct errmsg *why)
{
    struct verdict_options *v = &out->verdict;
    const char *action = "", *fault = "";

    *out = (struct control_request){
        .wait_ms = -1,
        .json = text.len > 0 ? json_loadb(text.ptr, (size_t)text.len, 0, NULL) : NULL};
    errmsg_set(why, "the lab does not understand this request");
    if (json_unpack(out->json, "{ss s?s s?s s?s s?s s?s s?s s?s s?s s?I s?I !}", "action", &action,
                    "fault", &fault, "input", &v->input, "output", &v->output, "output_command",
                    &v->sink, "dead_letter", &v->dead_letter, "id", &v->id, "promise", &v->promise,
                    "report", &out->report_dir, "wait_ms", &out->wait_ms, "settle_ms",
                    &out->settle_ms) != 0 ||
        out->settle_ms < 0 || out->settle_ms > WAIT_MS_MAX || out->wait_ms < -1 ||
        out->wait_ms > WAIT_MS_MAX)
        return false;
    if (strcmp(action, "fault") == 0)
        return fault_parse(str_from(fault), nodes, &out->fault, why);
    if (strcmp(action, "check") == 0) {
        out->action = CONTROL_CHECK;
        return v->input == NULL || verdict_options_parse(v, why);
    }
    out->action = CONTROL_DOWN;
    return strcmp(action, "down") == 0;
}

/* The directory's own path may be too long for a socket's address. */
static struct sockaddr_un address_in(int directory)
{
    struct sockaddr_un at = {.sun_family = AF_UNIX};

    snprintf(at.sun_path, sizeof at.sun_path, "/proc/self/fd/%d/" DIRECTORY_SOCKET, directory);
    return at;
}

static bool is_own_user(int fd)
{
    struct ucred peer;

    return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &(socklen_t){sizeof peer}) == 0 &&
           peer.uid == geteuid();
}

static bool await(int fd, short event, int64_t end_ms)
{
    struct pollfd p = {fd, event, 0};

    return poll(&p, 1, (int)MAX(end_ms - clock_now_ms(), 0)) > 0;
}

static bool receive_all(int fd, struct buffer *text, int64_t wait_ms)
{
    int64_t end_ms = clock_now_ms() + wait_ms;
    char part[4096];

    while (!text->overflowed && await(fd, POLLIN, end_ms)) {
        ssize_t n = read(fd, part, sizeof part);

        if (n <= 0)
            return n == 0;
        buffer_add(text, part, (size_t)n);
    }
    return false;
}

static void send_json(int fd, json_t *value)
{
    int64_t end_ms = clock_now_ms() + TRANSFER_MS;
    char *text = json_dumps(value, JSON_COMPACT);
    size_t size = text != NULL ? strlen(text) : 0;

    for (size_t at = 0; at < size && await(fd, POLLOUT, end_ms);) {
        ssize_t n = send(fd, text + at, size - at, MSG_NOSIGNAL | MSG_DONTWAIT);

        if (n < 0)
            break;
        at += (size_t)n;
    }
    shutdown(fd, SHUT_WR);
    free(text);
    json_decref(value);
}

int control_listen(int directory)
{
    struct sockaddr_un at = address_in(directory);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

    if (fd < 0 || (bind(fd, (struct sockaddr *)&at, sizeof at) == 0 && listen(fd, SOMAXCONN) == 0))
        return fd;
    close(fd);
    return -1;
}

void control_respond(int fd, int code, json_t *result, const char *error)
{
    send_json(fd, json_pack("{si so}", "code", code, result != NULL ? "result" : "error",
                            result != NULL ? result : json_of_text(str_from(error))));
    close(fd);
}

int control_accept(int listener, int32_t nodes, struct control_request *out)
{
    int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
    struct errmsg why = {"the request is too long or incomplete"};
    struct buffer text;

    if (fd < 0)
        return -1;
    if (!is_own_user(fd)) {
        control_respond(fd, EXIT_FINDING, NULL, "this lab belongs to another user");
        return -1;
    }
    out->json = NULL;
    buffer_init(&text, CONTROL_REQUEST_BYTES_MAX);
    if (!receive_all(fd, &text, TRANSFER_MS) ||
        !control_parse(buffer_str(&text), nodes, out, &why)) {
        json_decref(out->json);
        control_respond(fd, EXIT_USAGE, NULL, why.text);
        fd = -1;
    }
    buffer_deinit(&text);
    return fd;
}

static int connect_to(const char *dir)
{
    int directory = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct sockaddr_un to = address_in(directory);

    if (directory < 0)
        return -1;

    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

    if (fd >= 0 && (connect(fd, (struct sockaddr *)&to, sizeof to) != 0 || !is_own_user(fd))) {
        close(fd);
        fd = -1;
    }
    close(directory);
    return fd;
}

static const char *find_only_lab(struct admin *a)
{
    DIR *parent = opendir(directory_parent());
    const char *found = NULL, *second = NULL;

    for (const struct dirent *e; parent != NULL && (e = readdir(parent)) != NULL;) {
        if (strncmp(e->d_name, DIRECTORY_PREFIX, strlen(DIRECTORY_PREFIX)) != 0)
            continue;

        const char *dir = admin_printf(a, "%s/%s", directory_parent(), e->d_name).ptr;
        int fd = connect_to(dir);

        if (fd < 0)
            continue;
        close(fd);
        second = found;
        found = dir;
    }
    if (parent != NULL)
        closedir(parent);
    if (found == NULL)
        admin_fail(a, EXIT_UNREACHABLE, "no lab of this user runs; start one with `fluxmq lab up`");
    else if (second != NULL)
        admin_fail(a, EXIT_USAGE, "several labs run, such as %s and %s; name one with --dir", found,
                   second);
    return second == NULL ? found : NULL;
}

json_t *control_ask(struct admin *a, const char *dir, json_t *request)
{
    json_t *response = NULL;
    struct buffer text;

    dir = dir != NULL ? dir : getenv("FLUXMQ_LAB");
    dir = dir != NULL ? dir : find_only_lab(a);

    int fd = dir != NULL ? connect_to(dir) : -1;

    if (fd < 0) {
        if (dir != NULL)
            admin_fail(a, EXIT_UNREACHABLE, "no lab of this user runs in %.300s", dir);
        json_decref(request);
        return NULL;
    }
    send_json(fd, request);
    buffer_init(&text, RESPONSE_BYTES_MAX);
    receive_all(fd, &text, WAIT_MS_MAX); /* a response that is cut short does not parse */
    if (text.size > 0)
        response = json_loadb(text.ptr, text.size, JSON_ALLOW_NUL, NULL);
    buffer_deinit(&text);
    close(fd);

    json_t *result = json_incref(json_object_get(response, "result"));

    if (response == NULL)
        admin_fail(a, EXIT_UNREACHABLE, "the lab in %.300s has ended without a response", dir);
    else if (result == NULL)
        admin_fail(a, (int)json_integer_value(json_object_get(response, "code")), "%.*s",
                   STR_ARG(row_text(response, "error")));
    json_decref(response);
    return result;
}
