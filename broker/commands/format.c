/* broker/commands/format.c -- `fluxmq format`: prepares empty data directories as `kafka-storage
 * format` does.
 *
 * It checks all directories before it writes to any. In each, meta.properties is written last, so
 * a run that was interrupted can be repeated with --ignore-formatted.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "broker/cluster/initial_users.h"
#include "broker/cluster/initial_voters.h"
#include "broker/commands/files.h"
#include "broker/config/config_keys.h"
#include "broker/config/config_listener_keys.h"
#include "broker/os/env_uv.h"
#include "broker/os/text_file.h"
#include "broker/text/pasted.h"
#include "storage/dir/log_manager.h"
#include "storage/format/checkpoint.h"
#include "broker/commands/commands.h"
#include "broker/commands/server_process.h"

#define OVERRIDES_MAX      64
#define PATH_BYTES_MAX     4096
#define META_BYTES_MAX     ((size_t)64 << 10)
#define PASSWORD_BYTES_MAX 4096
#define ID_CHARACTERS      "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

struct arguments {
    const char *file, *cluster_id, *initial_controllers, *release_version;
    bool standalone, no_initial_controllers, ignore_formatted, random_uuid;
    const char *overrides[OVERRIDES_MAX];
    int override_count;
    const char *users[INITIAL_USERS_MAX];      /* of --add-scram */
    const char *user_files[INITIAL_USERS_MAX]; /* of --add-scram-file */
    int user_file_count;
    int user_count;
};

struct directory {
    const char *path;
    struct file *lock;
    bool is_metadata, is_formatted;
    bool is_unused;        /* a node was started here, but has never belonged to a cluster */
    struct uuid unused_id; /* the directory id which that node chose */
};

struct format {
    struct arguments a;
    struct env *env;
    struct config *config;
    struct initial_voters voters;
    struct initial_users *users;
    struct directory dirs[CONFIG_DIRS_MAX + 1];
    int dir_count;
};

static int usage(const char *what, const char *found)
{
    (void)fprintf(stderr, "fluxmq format: %s%s (see `fluxmq format --help`)\n", what, found);
    return EXIT_USAGE;
}

/* ---- the command line ---- */

/* Returns false if the flag was given more than `max` times. */
static bool collect(const struct cli *cli, const char *name, const char **out, int max, int *count)
{
    const char *value;

    for (int at = 0; (value = cli_options_next(&cli->options, name, &at)) != NULL;) {
        if (*count == max)
            return false;
        out[(*count)++] = value;
    }
    return true;
}

static int read_arguments(const struct cli *cli, struct arguments *a)
{
    bool is_kafkas_word = str_eq_lit(cli_operand(cli, 0), "random-uuid");

    *a = (struct arguments){.file = cli_flag(cli, "--config"),
                            .cluster_id = cli_flag(cli, "--cluster-id"),
                            .initial_controllers = cli_flag(cli, "--initial-controllers"),
                            .release_version = cli_flag(cli, "--release-version"),
                            .standalone = cli_has(cli, "--standalone"),
                            .no_initial_controllers = cli_has(cli, "--no-initial-controllers"),
                            .ignore_formatted = cli_has(cli, "--ignore-formatted"),
                            .random_uuid = is_kafkas_word || cli_has(cli, "--random-uuid")};
    if (cli->options.operand_count > is_kafkas_word) /* it may be a part of a password */
        return usage("unknown argument that is not a flag; quote values with spaces", "");
    if (!collect(cli, "--override", a->overrides, OVERRIDES_MAX, &a->override_count))
        return usage("at most 64 --override options are allowed; put the settings into the "
                     "properties file",
                     "");
    if (!collect(cli, "--add-scram", a->users, INITIAL_USERS_MAX, &a->user_count) ||
        !collect(cli, "--add-scram-file", a->user_files, INITIAL_USERS_MAX, &a->user_file_count))
        return usage("at most 256 --add-scram options are allowed; add more users with `fluxmq "
                     "user create`",
                     "");
    if (a->random_uuid)
        return cli->options.given_count + is_kafkas_word == 1
                   ? EXIT_OK
                   : usage("--random-uuid takes no other option", "");
    if (a->cluster_id == NULL)
        return usage("--cluster-id is missing; `fluxmq format --random-uuid` prints a new one", "");

    size_t size = strlen(a->cluster_id);

    if (size == 0 || size >= sizeof((struct meta_properties *)NULL)->cluster_id ||
        strspn(a->cluster_id, ID_CHARACTERS) != size)
        return usage("--cluster-id: expected 1 to 63 letters, digits, - or _, found ",
                     a->cluster_id);
    if (a->standalone + a->no_initial_controllers + (a->initial_controllers != NULL) > 1)
        return usage("give only one of --standalone, --initial-controllers and "
                     "--no-initial-controllers",
                     "");
    return EXIT_OK;
}

/* ---- who votes ---- */

static int check_own_entry(const struct format *f)
{
    const struct initial_voter *own = initial_voters_find(&f->voters, f->config->node_id);
    const struct listener_config *l = config_controller_listener(f->config);
    struct errmsg why;

    if (own == NULL)
        return EXIT_OK;
    if (!f->config->hears_peers)
        return usage("a voter needs a controller listener: set listeners and "
                     "controller.listener.names",
                     "");
    if (own->address.port == l->port || own->address.port == l->advertised_port)
        return EXIT_OK;
    errmsg_set(&why,
               "--initial-controllers gives node %d the port %d, but its controller listener %s is "
               "on port %d",
               f->config->node_id, own->address.port, l->name, l->port);
    return usage(why.text, "");
}

static int choose_voters(struct format *f)
{
    const struct config *c = f->config;
    const struct listener_config *l = config_controller_listener(c);
    bool is_static = config_static_text(c, "controller.quorum.voters").len > 0;
    bool is_dynamic =
        !is_static && config_static_text(c, "controller.quorum.bootstrap.servers").len > 0;
    struct errmsg why;

    if (!f->a.standalone && f->a.initial_controllers == NULL) {
        if (is_dynamic && c->hears_peers && !f->a.no_initial_controllers)
            return usage("controller.quorum.voters is not set, so give one of --standalone, "
                         "--initial-controllers and --no-initial-controllers",
                         "");
        if (!is_static && !is_dynamic && f->a.no_initial_controllers)
            return usage("--no-initial-controllers needs controller.quorum.bootstrap.servers", "");
        return EXIT_OK;
    }
    if (is_static)
        return usage("--standalone and --initial-controllers are for a dynamic quorum: replace "
                     "controller.quorum.voters by controller.quorum.bootstrap.servers",
                     "");
    if (!f->a.standalone) {
        if (initial_voters_parse(str_from(f->a.initial_controllers), &f->voters, &why) != ERR_NONE)
            return usage("--initial-controllers: ", why.text);
        return check_own_entry(f);
    }
    f->voters.count = 1;
    f->voters.v[0] = (struct initial_voter){
        .address = {.node_id = c->node_id, .port = l != NULL ? l->advertised_port : 0},
        .directory_id = cli_random_uuid(f->env)};
    (void)snprintf(f->voters.v[0].address.host, sizeof f->voters.v[0].address.host, "%s",
                   l != NULL ? l->advertised_host : "localhost");
    return c->is_alone ? EXIT_OK : check_own_entry(f);
}

/* ---- looking at the directories ---- */

static bool path_in(const char *dir, const char *name, char out[PATH_BYTES_MAX], struct errmsg *why)
{
    if (snprintf(out, PATH_BYTES_MAX, "%s/%s", dir, name) < PATH_BYTES_MAX)
        return true;
    errmsg_set(why, "the path of a data directory is too long");
    return false;
}

/* Whether both paths name one directory, also if they are spelled differently. */
static bool is_same_directory(const char *a, const char *b)
{
    char *x = realpath(a, NULL), *y = realpath(b, NULL);
    bool same = x != NULL && y != NULL && strcmp(x, y) == 0;

    free(x);
    free(y);
    return same;
}

static bool list_directories(struct format *f, struct errmsg *why)
{
    const struct config *c = f->config;

    f->dirs[f->dir_count++] = (struct directory){.path = c->metadata_log_dir, .is_metadata = true};
    if (disk_mkdir(f->env, c->metadata_log_dir, why) != ERR_NONE)
        return false;
    for (int i = 0; i < c->log_dir_count; i++) {
        if (disk_mkdir(f->env, c->log_dirs[i], why) != ERR_NONE)
            return false;
        if (!is_same_directory(c->log_dirs[i], c->metadata_log_dir))
            f->dirs[f->dir_count++] = (struct directory){.path = c->log_dirs[i]};
    }
    return true;
}

/* Sets *ctx to the first entry that formatting, or making a file system, cannot have left. */
static void find_data(void *ctx, const struct dir_entry *e)
{
    static const char *const harmless[] = {
        "lost+found",          FILE_META ".tmp",          "bootstrap.checkpoint",
        INITIAL_VOTERS_FOLDER, INITIAL_VOTERS_NAME,       INITIAL_VOTERS_NAME ".tmp",
        INITIAL_USERS_FILE,    INITIAL_USERS_FILE ".tmp",
    };
    struct errmsg *found = ctx;

    for (size_t i = 0; i < ARRAY_COUNT(harmless); i++) {
        if (strcmp(e->name, harmless[i]) == 0)
            return;
    }
    if (e->name[0] != '.' && found->text[0] == '\0')
        errmsg_set(found, "%s", e->name);
}

static bool check_empty(const struct format *f, const char *dir, struct errmsg *why)
{
    char folder[PATH_BYTES_MAX];
    struct errmsg found = {""};
    enum err e;

    if (!path_in(dir, INITIAL_VOTERS_FOLDER, folder, why) ||
        dir_list(f->env, dir, find_data, &found, why) != ERR_NONE)
        return false;
    e = dir_list(f->env, folder, find_data, &found, why);
    if (e != ERR_NONE && e != ERR_NOT_FOUND)
        return false;
    if (found.text[0] != '\0')
        errmsg_set(why,
                   "%s has no " FILE_META " but is not empty (found %s); only an empty directory "
                   "is formatted",
                   dir, found.text);
    return found.text[0] == '\0';
}

/* What a node writes, beside meta.properties, while it waits for its first cluster. */
static const char *const files_of_waiting[] = {
    FILE_STORAGE_LIFE, FILE_DISK_LIFE,         FILE_PUBLISHED,
    FILE_FORMAT,       RAFT_FOLDER ".ballast", RAFT_FOLDER ".bootstrap",
};

static void find_use(void *ctx, const struct dir_entry *e)
{
    for (size_t i = 0; i < ARRAY_COUNT(files_of_waiting); i++) {
        if (strcmp(e->name, files_of_waiting[i]) == 0)
            return;
    }
    if (strcmp(e->name, FILE_META) != 0)
        find_data(ctx, e);
}

/* A node that is started before formatting writes a meta.properties without a cluster id. If it
 * has stored neither records nor metadata, the directory is formatted like an empty one. */
static bool check_unused(const struct format *f, struct directory *d, const char *lock,
                         const struct meta_properties *m, struct errmsg *why)
{
    struct errmsg found = {""};
    enum err e = disk_lock(f->env, lock, &d->lock, why);

    if (e == ERR_EXISTS)
        errmsg_set(why, "a node is running in %s; stop it, and then format again", d->path);
    if (e != ERR_NONE || dir_list(f->env, d->path, find_use, &found, why) != ERR_NONE)
        return false;
    d->is_unused = found.text[0] == '\0';
    d->unused_id = m->directory_id;
    if (!d->is_unused)
        errmsg_set(why,
                   "%s belongs to no cluster yet, but is not empty (found %s). To format it, move "
                   "everything out of it, including " FILE_META,
                   d->path, found.text);
    return d->is_unused;
}

static bool check_formatted(const struct format *f, const char *dir, const uint8_t *bytes,
                            size_t size, struct errmsg *why)
{
    struct meta_properties m;
    struct errmsg detail;

    if (!f->a.ignore_formatted)
        errmsg_set(why,
                   "%s is already formatted; --ignore-formatted skips it and formats the others",
                   dir);
    else if (meta_properties_parse(bytes, size, &m, &detail) != ERR_NONE)
        errmsg_set(why, "%s/" FILE_META ": %s", dir, detail.text);
    else if (m.cluster_id[0] != '\0' && strcmp(m.cluster_id, f->a.cluster_id) != 0)
        errmsg_set(why, "%s belongs to cluster %s, not to %s", dir, m.cluster_id, f->a.cluster_id);
    else if (m.node_id >= 0 && m.node_id != f->config->node_id)
        errmsg_set(why, "%s belongs to node %d, not to node %d", dir, m.node_id,
                   f->config->node_id);
    else
        return true;
    return false;
}

static bool check_directory(const struct format *f, struct directory *d, struct errmsg *why)
{
    char meta[PATH_BYTES_MAX], lock[PATH_BYTES_MAX];
    struct meta_properties m;
    uint8_t *bytes;
    size_t size;
    enum err e;

    if (!path_in(d->path, FILE_META, meta, why) || !path_in(d->path, FILE_LOCK, lock, why))
        return false;
    e = file_slurp(f->env, meta, META_BYTES_MAX, &bytes, &size, why);
    if (e == ERR_NOT_FOUND) /* the lock keeps a starting node out until we are done */
        return disk_lock(f->env, lock, &d->lock, why) == ERR_NONE && check_empty(f, d->path, why);
    if (e != ERR_NONE)
        return false;
    if (meta_properties_parse(bytes, size, &m, why) == ERR_NONE && m.cluster_id[0] == '\0' &&
        !m.raft_files) {
        free(bytes);
        return check_unused(f, d, lock, &m, why);
    }
    d->is_formatted = check_formatted(f, d->path, bytes, size, why);
    free(bytes);
    return d->is_formatted;
}

/* ---- writing ---- */

static bool write_voters(const struct format *f, const char *dir, struct errmsg *why)
{
    const struct listener_config *l = config_controller_listener(f->config);
    char folder[PATH_BYTES_MAX], path[PATH_BYTES_MAX];
    uint8_t *bytes;
    size_t size;
    enum err e;

    if (!path_in(dir, INITIAL_VOTERS_FOLDER, folder, why) ||
        !path_in(dir, INITIAL_VOTERS_FILE, path, why))
        return false;
    if (f->voters.count == 0) { /* an interrupted run may have left one */
        e = disk_unlink(f->env, path, why);
        return e == ERR_NONE || e == ERR_NOT_FOUND;
    }
    if (disk_mkdir(f->env, folder, why) != ERR_NONE)
        return false;
    bytes = initial_voters_encode(&f->voters, l != NULL ? l->name : "CONTROLLER",
                                  env_unix_ms(f->env), &size);
    e = file_replace(f->env, path, bytes, size, why);
    free(bytes);
    return e == ERR_NONE;
}

static bool write_users(const struct format *f, const char *dir, struct errmsg *why)
{
    char path[PATH_BYTES_MAX];

    if (!path_in(dir, INITIAL_USERS_FILE, path, why))
        return false;
    if (f->users->count == 0) { /* an interrupted run may have left one */
        enum err e = disk_unlink(f->env, path, why);

        return e == ERR_NONE || e == ERR_NOT_FOUND;
    }

    struct iobuf *bytes = initial_users_encode(f->users, env_unix_ms(f->env));
    mode_t mask = umask(S_IRWXG | S_IRWXO); /* passwords can be guessed against its keys */
    enum err e = file_replace(f->env, path, bytes->ptr, bytes->len, why);

    (void)umask(mask);
    iobuf_unref(bytes);
    return e == ERR_NONE;
}

static bool remove_files_of_waiting(const struct format *f, const char *dir, struct errmsg *why)
{
    char path[PATH_BYTES_MAX];

    for (size_t i = 0; i < ARRAY_COUNT(files_of_waiting); i++) {
        if (!path_in(dir, files_of_waiting[i], path, why))
            return false;

        enum err e = disk_unlink(f->env, path, why);

        if (e != ERR_NONE && e != ERR_NOT_FOUND)
            return false;
    }
    return true;
}

static bool write_directory(const struct format *f, const struct directory *d, struct errmsg *why)
{
    const struct initial_voter *own =
        d->is_metadata ? initial_voters_find(&f->voters, f->config->node_id) : NULL;
    struct meta_properties m = {.version = 1,
                                .node_id = f->config->node_id,
                                .directory_id =
                                    own != NULL ? own->directory_id : cli_random_uuid(f->env)};
    char path[PATH_BYTES_MAX], id[UUID_TEXT_SIZE];
    struct text t = {.ptr = NULL};
    enum err e;

    if (d->is_formatted) {
        printf("%s is already formatted and was left as it is.\n", d->path);
        return true;
    }
    /* The voters of a static quorum may already know this node by its directory id. */
    if (own == NULL && !uuid_is_zero(&d->unused_id))
        m.directory_id = d->unused_id;
    if (!path_in(d->path, FILE_META, path, why) ||
        (d->is_unused && !remove_files_of_waiting(f, d->path, why)) ||
        (d->is_metadata && !(write_voters(f, d->path, why) && write_users(f, d->path, why))))
        return false;
    (void)snprintf(m.cluster_id, sizeof m.cluster_id, "%s", f->a.cluster_id);
    meta_properties_format(&t, &m);
    e = file_replace(f->env, path, t.ptr, t.size, why);
    text_deinit(&t);
    if (e != ERR_NONE)
        return false;
    uuid_format(&m.directory_id, id);
    printf("Formatted %s for node %d of cluster %s, with directory id %s%s.\n", d->path, m.node_id,
           m.cluster_id, id, own != NULL ? ", as an initial voter" : "");
    return true;
}

static int format_directories(struct format *f)
{
    struct errmsg why = {""};
    bool ok = list_directories(f, &why);

    for (int i = 0; ok && i < f->dir_count; i++)
        ok = check_directory(f, &f->dirs[i], &why);
    for (int i = 0; ok && i < f->dir_count; i++)
        ok = write_directory(f, &f->dirs[i], &why);
    for (int i = 0; i < f->dir_count; i++) {
        if (f->dirs[i].lock != NULL)
            file_unref(f->dirs[i].lock);
    }
    if (!ok)
        (void)fprintf(stderr, "fluxmq format: %s\n", why.text);
    return ok ? EXIT_OK : EXIT_FINDING;
}

/* Whether a JAAS line of this node's inter-broker listener has this password. */
static bool is_own_password(const struct config *c, struct str password)
{
    for (const struct listener_config *l = c->listeners; l < c->listeners + c->listener_count;
         l++) {
        struct str line =
            config_listener_own_value(c, NULL, l->name, "SCRAM-SHA-512", "sasl.jaas.config");

        if (l->inter_broker && line.len > 0 &&
            memmem(line.ptr, (size_t)line.len, password.ptr, (size_t)password.len) != NULL)
            return true;
    }
    return false;
}

/* A person does not type the file's byte order mark. But if this node takes its login from the same
 * file, it sends the mark (TF4 in text_file.h). A file without a mark may be binary. */
static bool read_password(const struct config *c, const char *path, char **out, size_t *size,
                          struct errmsg *why)
{
    if (text_file_read_secret(cli_read_file, path, PASSWORD_BYTES_MAX, out, size, why) != ERR_NONE)
        return false;

    char *bytes = *out;
    const struct str content = {bytes, (int32_t)*size};

    if (*size > PASSWORD_BYTES_MAX || !text_file_has_mark(content) ||
        is_own_password(c, config_trim(content)))
        return true;

    enum err e = text_file_decode(path, (struct bytes){(const uint8_t *)bytes, content.len},
                                  PASSWORD_BYTES_MAX, out, size, why);

    free(bytes);
    return e == ERR_NONE;
}

static bool read_user_file(struct format *f, const char *argument, struct errmsg *why)
{
    const char *equals = strchr(argument, '=');
    char *bytes = NULL;
    size_t size = 0;

    if (equals == NULL || equals == argument) {
        errmsg_set(why, "expected NAME=FILE");
        return false;
    }
    if (!read_password(f->config, equals + 1, &bytes, &size, why))
        return false;

    struct str name = {argument, (int32_t)(equals - argument)};
    struct str password = config_trim((struct str){bytes, (int32_t)size});
    bool ok = password.len > 0 && size <= PASSWORD_BYTES_MAX;

    if (!ok)
        errmsg_set(why, "%.300s: expected a password of 1 to %d bytes", equals + 1,
                   PASSWORD_BYTES_MAX);
    else if (pasted_encoding_mistake(password) != NULL)
        (void)fprintf(stderr, "fluxmq format: note: the password of %.*s has %s\n", STR_ARG(name),
                      pasted_encoding_mistake(password));
    ok = ok && initial_users_add_password(f->users, f->env, SASL_SCRAM_SHA_512, name, password,
                                          why) == ERR_NONE;
    free(bytes);
    return ok;
}

static int read_users(struct format *f)
{
    struct errmsg why;

    for (int i = 0; i < f->a.user_count; i++) {
        if (initial_users_add(f->users, f->env, str_from(f->a.users[i]), &why) != ERR_NONE)
            return usage("--add-scram: ", why.text);
    }
    for (int i = 0; i < f->a.user_file_count; i++) {
        if (!read_user_file(f, f->a.user_files[i], &why))
            return usage("--add-scram-file: ", why.text);
    }
    return EXIT_OK;
}

static int configure_and_format(struct format *f, struct config_arguments sources)
{
    struct errmsg why = {""};
    int code;

    sources.file = f->a.file;
    sources.overrides = f->a.overrides;
    sources.override_count = f->a.override_count;
    if (config_load(&sources, &f->config, &why) != ERR_NONE) {
        (void)fprintf(stderr, "fluxmq format: %s\n", why.text);
        return EXIT_USAGE;
    }
    if (f->a.release_version != NULL)
        (void)fprintf(stderr, "fluxmq format: --release-version has no effect: a new cluster "
                              "starts at the highest fluxmq.version of its software\n");
    f->users = initial_users_new();
    code = read_users(f);
    if (code == EXIT_OK)
        code = choose_voters(f);
    if (code == EXIT_OK)
        code = format_directories(f);
    initial_users_free(f->users);
    config_free(f->config);
    return code;
}

static int run_format(struct cli *cli)
{
    struct format f = {.env = NULL};
    struct errmsg why = {""};
    char hostname[256];
    int code = read_arguments(cli, &f.a);

    if (code != EXIT_OK)
        return code;
    if (env_uv_new(1, &f.env, &why) != ERR_NONE) {
        (void)fprintf(stderr, "fluxmq format: %s\n", why.text);
        return EXIT_FINDING;
    }
    if (f.a.random_uuid) {
        struct uuid id = cli_random_uuid(f.env);
        char text[UUID_TEXT_SIZE];

        uuid_format(&id, text);
        printf("%s\n", text);
    } else {
        code = configure_and_format(&f, server_surroundings(hostname));
    }
    env_uv_free(f.env);
    return code;
}

static const struct cli_flag flags[] = {
    {.name = "--cluster-id",
     .value = "ID",
     .help = "the cluster's id, which is the same on all nodes",
     .aliases = "-t"},
    {.name = "--config", .value = "FILE", .help = "the node's server.properties", .aliases = "-c"},
    {.name = "--override", .value = "KEY=VALUE", .help = "one key of such a file", .repeats = true},
    {.name = "--standalone",
     .help = "this node forms the cluster as its only voter",
     .aliases = "-s"},
    {.name = "--initial-controllers",
     .value = "LIST",
     .help = "these voters form the cluster together; each gets the same list of "
             "ID@HOST:PORT:DIRECTORY-ID, separated by commas",
     .aliases = "-I"},
    {.name = "--no-initial-controllers",
     .help = "this node joins a cluster and never forms one",
     .aliases = "-N"},
    {.name = "--add-scram",
     .value = "USER",
     .help = "a SCRAM user of the new cluster, as 'SCRAM-SHA-256=[name=admin,password=SECRET]'; "
             "give the same ones on each voter",
     .aliases = "-S",
     .repeats = true},
    {.name = "--add-scram-file",
     .value = "NAME=FILE",
     .help = "the same for SCRAM-SHA-512, with the password in a file of at most 4096 bytes",
     .repeats = true},
    {.name = "--ignore-formatted",
     .help = "skip directories that are formatted, instead of failing",
     .aliases = "-g"},
    {.name = "--release-version", .value = "V", .help = "accepted without effect", .aliases = "-r"},
    {.name = "--random-uuid", .help = "only print a new id, for a cluster or a directory"},
    {0},
};

static const struct cli_action actions[] = {
    {

        .operands_max = -1,
        .description = "Prepares a node's empty data directories, as kafka-storage format does. A "
                       "dynamic quorum (controller.quorum.bootstrap.servers) needs this. With "
                       "controller.quorum.voters it is optional, and keeps the node from joining "
                       "any other cluster. It never overwrites data.\n"
                       "It needs --cluster-id. The examples make an id, and format the first node "
                       "of a cluster, a node that is added or that replaces a lost machine, and "
                       "one of three voters that form a cluster together.",
        .examples =
            "fluxmq format --random-uuid\n"
            "fluxmq format -c node1.properties -t $CLUSTER --standalone\n"
            "fluxmq format -c node2.properties -t $CLUSTER --no-initial-controllers\n"
            "fluxmq format -c server.properties -t $CLUSTER \\\n"
            "    --initial-controllers 1@host1:9093:$DIR1,2@host2:9093:$DIR2,3@host3:9093:$DIR3\n",
        .flags = flags,
        .run = run_format},
    {0},
};

const struct cli_command format_command = {
    .name = "format",
    .summary = "prepare a node's data directories, as kafka-storage format does",
    .actions = actions,
    .is_local = true,
    .last_value_wins = true,
    .exit_codes = "0 formatted, 1 a directory is formatted already, holds data or cannot be "
                  "written, 2 wrong usage or configuration"};
