#include "broker/lab/ports.h"

#include <dirent.h>
#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static struct sockaddr_in loopback(int port)
{
    return (struct sockaddr_in){.sin_family = AF_INET,
                                .sin_port = htons((uint16_t)port),
                                .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

static int keep_if(bool is_good, int fd)
{
    if (!is_good && fd >= 0)
        close(fd);
    return is_good ? fd : -1;
}

static int with_option(int fd, int level, int option)
{
    return keep_if(fd >= 0 && setsockopt(fd, level, option, &(int){1}, sizeof(int)) == 0, fd);
}

static int new_socket(int level, int option)
{
    return with_option(socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), level,
                       option);
}

static int bound_to(int port)
{
    struct sockaddr_in at = loopback(port);
    int fd = new_socket(SOL_SOCKET, SO_REUSEADDR);

    return keep_if(fd >= 0 && bind(fd, (struct sockaddr *)&at, sizeof at) == 0, fd);
}

int port_reserve(int *port)
{
    struct sockaddr_in at = {0};
    int fd = bound_to(0);

    fd = keep_if(fd >= 0 && getsockname(fd, (struct sockaddr *)&at, &(socklen_t){sizeof at}) == 0,
                 fd);
    *port = ntohs(at.sin_port);
    return fd;
}

int port_listen(int port)
{
    int fd = bound_to(port);

    return keep_if(fd >= 0 && listen(fd, SOMAXCONN) == 0, fd);
}

int port_accept(int listener)
{
    return with_option(accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC), IPPROTO_TCP,
                       TCP_NODELAY);
}

int port_connect(int port)
{
    struct sockaddr_in to = loopback(port);
    int fd = new_socket(IPPROTO_TCP, TCP_NODELAY);

    return keep_if(
        fd >= 0 && (connect(fd, (struct sockaddr *)&to, sizeof to) == 0 || errno == EINPROGRESS),
        fd);
}

static DIR *descriptors_of(int pid)
{
    char path[64];

    snprintf(path, sizeof path, "/proc/%d/fd", pid);
    return opendir(path);
}

static bool has_socket(int pid, const char *inode)
{
    DIR *dir = descriptors_of(pid);
    char wanted[64], target[64];
    int size = snprintf(wanted, sizeof wanted, "socket:[%s]", inode);
    bool is_found = false;

    if (dir == NULL)
        return false;
    for (const struct dirent *e; !is_found && (e = readdir(dir)) != NULL;)
        is_found = readlinkat(dirfd(dir), e->d_name, target, sizeof target) == size &&
                   memcmp(target, wanted, (size_t)size) == 0;
    closedir(dir);
    return is_found;
}

static bool ask_kernel(const struct sockaddr_in *from, const struct sockaddr_in *to, char inode[32])
{
    const struct {
        struct nlmsghdr header;
        struct inet_diag_req_v2 body;
    } request = {{sizeof request, SOCK_DIAG_BY_FAMILY, .nlmsg_flags = NLM_F_REQUEST},
                 {AF_INET, IPPROTO_TCP, .idiag_states = ~0U,
                  .id = {from->sin_port,
                         to->sin_port,
                         {from->sin_addr.s_addr},
                         {to->sin_addr.s_addr},
                         .idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}}}};
    struct {
        struct nlmsghdr header;
        struct inet_diag_msg body;
    } response = {0};
    int fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);

    if (fd < 0)
        return false;
    if (send(fd, &request, sizeof request, 0) > 0)
        recv(fd, &response, sizeof response, 0);
    close(fd);
    if (response.header.nlmsg_type != SOCK_DIAG_BY_FAMILY)
        return false;
    snprintf(inode, 32, "%u", response.body.idiag_inode);
    return true;
}

/* For a kernel without sock_diag. It is slow if the machine has many sockets. */
static void search_table(const struct sockaddr_in *from, const struct sockaddr_in *to,
                         char inode[32])
{
    FILE *table = fopen("/proc/net/tcp", "re");
    char ends[64], line[256];

    if (table == NULL)
        return;
    snprintf(ends, sizeof ends, "%08X:%04X %08X:%04X", from->sin_addr.s_addr, ntohs(from->sin_port),
             to->sin_addr.s_addr, ntohs(to->sin_port));
    while (fgets(line, sizeof line, table) != NULL)
        if (strstr(line, ends) != NULL &&
            sscanf(line, "%*s %*s %*s %*s %*s %*s %*s %*s %*s %31s", inode) == 1)
            break;
    fclose(table);
}

int port_find_peer(int fd, const int *pids, int count)
{
    struct sockaddr_in own = {0}, peer = {0};
    char inode[32] = "";

    if (getsockname(fd, (struct sockaddr *)&own, &(socklen_t){sizeof own}) != 0 ||
        getpeername(fd, (struct sockaddr *)&peer, &(socklen_t){sizeof peer}) != 0)
        return -1;
    if (!ask_kernel(&peer, &own, inode))
        search_table(&peer, &own, inode);
    for (int i = 0; i < count; i++)
        if (pids[i] > 0 && has_socket(pids[i], inode))
            return i;
    return -1;
}

bool port_can_find(int pid)
{
    DIR *dir = descriptors_of(pid);

    return dir != NULL && closedir(dir) == 0 && access("/proc/net/tcp", R_OK) == 0;
}
