/* Lets the sockets that are its standard input and output take nothing more from the network: no byte, no
 * acknowledgement, no reset. To the other side it is as if its packets were dropped on their way. */
#include <errno.h>
#include <linux/filter.h>
#include <stdio.h>
#include <sys/socket.h>

int main(void)
{
    struct sock_filter drop = BPF_STMT(BPF_RET | BPF_K, 0);
    struct sock_fprog program = { .len = 1, .filter = &drop };
    for (int socket = 0; socket < 2; socket++) {
        if (setsockopt(socket, SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof program) != 0) {
            /* Some kernels allow a filter on a TCP socket only to root. */
            if (errno == EPERM)
                return 2;
            perror("SO_ATTACH_FILTER");
            return 1;
        }
    }
    return 0;
}
